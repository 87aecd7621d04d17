package discovery

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"time"

	"github.com/libp2p/go-libp2p/core/protocol"
)

// Profile is the kind of environment in which a node runs.
type Profile string

const (
	Local Profile = "local" // one machine: only loopback addresses are dialled, and mDNS is never used
	LAN   Profile = "lan"   // one site: every node can be dialled by every other
	WAN   Profile = "wan"   // the Internet: a node found to be unreachable uses the DHT only as a client
)

// Config selects the network to find and the number of neighbours to keep.
type Config struct {
	// Network is the name of the network: 1 to 32 characters of [a-z0-9-]. It is required.
	Network string

	// Profile is the node's environment. The default is LAN.
	Profile Profile

	// MDNS enables announcing this node and discovering others on the local links. The default is false. It is not
	// allowed with the profile Local.
	MDNS bool

	// Introduced means that another component, such as a bootstrap dialer, dials known peers. mDNS queries are then
	// sent only if that yields too few neighbours. The default is false.
	Introduced bool

	// OwnsHost means that the host serves only this network, so discovery may close connections that it does not need.
	// The default is false, which leaves that to the application's connection manager.
	OwnsHost bool

	// Paused reports whether the host needs no neighbours at present, so that none is dialled. It may be called at any time. The
	// default is nil, which never pauses.
	Paused func() bool

	// Low is the low watermark for neighbours. Below it the node dials candidates and runs lookups in quick succession.
	// If it has chosen fewer than half of Low neighbours itself, it also looks for more, with exponential backoff. The
	// default is 4 and the range is 1 to Target.
	Low int

	// Target is the average number of neighbours: a node chooses half of them, and is chosen by about as many. Above
	// Target, unused connections are closed if OwnsHost is set. The default is 8 and the range is 1 to 64. With a larger
	// value rumors take fewer hops and every node maintains more links.
	Target int

	// Most is the high watermark for connected peers. Above it, the host disconnects inbound peers that have already
	// asked it for other peers, unless they are in use. New nodes can thus still find the network through a full node.
	// The default is 0, which means no limit. It applies only if OwnsHost is set.
	Most int

	// Stay is how long such a peer may nevertheless stay connected, to finish any other requests. The default is 1 s
	// and the range is 1 s to 1 min. A relay needs longer, because a peer behind a NAT must first find out that it
	// needs a relay reservation.
	Stay time.Duration

	// Candidates bounds the number of known peers kept without a connection, at about 1 KiB each. The default is 512
	// and the range is 128 to 65,536.
	Candidates int

	// AdvertiseInterval is the time between renewals of this node's DHT record in a stable network; the first renewals
	// come sooner. The default is 1 h and the range is 1 min to 1 h, a third of recordTTL. A renewal opens about ten
	// connections, each costing 20 ms of CPU time and 10 KB, so in a large network only about 16 nodes make each one.
	AdvertiseInterval time.Duration

	// LookupInterval is the time between DHT lookups while there are enough neighbours. The default is 1 h and the
	// range is 10 s to 24 h. A lookup costs as much as a renewal. A larger value leaves fewer candidates to replace
	// lost neighbours.
	LookupInterval time.Duration

	// MendInterval is the partition repair interval: the longest time between two dials of lost neighbours, which are
	// made however many neighbours remain. The default is 30 s and the range is 1 s to 1 h. A larger value repairs a
	// partition later.
	MendInterval time.Duration

	// ExchangeInterval is the longest time between two peer exchanges while there are enough neighbours. The default is
	// 1 min and the range is 5 s to 1 h. An exchange costs about 1 KB. With a larger value views adapt to churn more
	// slowly.
	ExchangeInterval time.Duration

	// Logger receives messages that an operator may act on. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// recordTTL is how long a node keeps another node's rendezvous record. It must be the same on all nodes of a network.
// It covers three renewals at the longest AdvertiseInterval, so two may be lost.
const recordTTL = 3 * time.Hour

// DefaultConfig returns a Config with every field at its default. The caller must set Network.
func DefaultConfig() Config {
	return Config{
		Profile:           LAN,
		Low:               4,
		Target:            8,
		Stay:              time.Second,
		Candidates:        512,
		AdvertiseInterval: time.Hour,
		LookupInterval:    time.Hour,
		MendInterval:      30 * time.Second,
		ExchangeInterval:  time.Minute,
	}
}

var networkName = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

// Validate reports every invalid field.
func (c Config) Validate() error {
	var faults []error
	fault := func(format string, args ...any) { faults = append(faults, fmt.Errorf("discovery: "+format, args...)) }
	if !networkName.MatchString(c.Network) {
		fault("Network %q must be 1 to 32 characters of a-z, 0-9 and -", c.Network)
	}
	switch c.Profile {
	case Local, LAN, WAN:
	default:
		fault("Profile %q must be local, lan or wan", c.Profile)
	}
	if c.MDNS && c.Profile == Local {
		fault("MDNS is not allowed with profile local, which sends no traffic off this machine")
	}
	number := func(field string, value, least, most int) {
		if value < least || value > most {
			fault("%s %d is out of range %d to %d", field, value, least, most)
		}
	}
	number("Target", c.Target, 1, 64)
	number("Low", c.Low, 1, c.Target)
	number("Most", c.Most, 0, 1<<20)
	number("Candidates", c.Candidates, 2*(viewSize+sampleCount), 65536)
	duration := func(field string, value, least, most time.Duration) {
		if value < least || value > most {
			fault("%s %v is out of range %v to %v", field, value, least, most)
		}
	}
	duration("Stay", c.Stay, time.Second, time.Minute)
	duration("AdvertiseInterval", c.AdvertiseInterval, time.Minute, recordTTL/3)
	duration("LookupInterval", c.LookupInterval, 10*time.Second, 24*time.Hour)
	duration("MendInterval", c.MendInterval, time.Second, time.Hour)
	duration("ExchangeInterval", c.ExchangeInterval, 5*time.Second, time.Hour)
	return errors.Join(faults...)
}

// Rendezvous returns the name under which the nodes of network find each other in their DHT. It is also the prefix of
// all the network's protocol IDs.
func Rendezvous(network string) string { return "/p2pnode/" + network }

// dhtProtocol returns the protocol ID of network's DHT.
func dhtProtocol(network string) protocol.ID { return protocol.ID(Rendezvous(network)) + "/kad/1.0.0" }

// mdnsService returns the DNS-SD service name that the nodes of network announce.
func mdnsService(network string) string {
	sum := sha256.Sum256([]byte(network))
	return "_p2pnode-" + hex.EncodeToString(sum[:4]) + "._udp"
}
