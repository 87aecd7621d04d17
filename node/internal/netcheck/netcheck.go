// Package netcheck tests a node's inbound and outbound connectivity, and explains what it finds.
package netcheck

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/hostopts"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

type (
	// Report holds the findings from which package node makes its Netcheck, which documents the fields.
	Report struct {
		Status, Cause, Verdict, ToDo string
		Causes                       []feature.Problem
		UDP, TCP, Reach              string
		Router                       RouterCheck
		Addresses                    []AddressCheck
		Relays                       []RelayCheck
		HolePunch                    PunchCheck
		Dials                        []dialback.Dial
		DialbackPeers                []DialbackPeer
		Clock                        *float64
		ClockLimit                   float64
		Peer                         *PeerCheck
		unasked                      string // why the target peer was not asked to dial back
		foreign                      string // why a peer that answered a test dial is not part of this network
		relayOff, noHolePunching     bool
	}
	// DialbackPeer is a peer that was asked to dial this node, with its response.
	DialbackPeer struct {
		Peer peer.ID
		dialback.Response
	}
)

// RouterCheck describes the NAT in front of this node.
type RouterCheck struct {
	Before     bool     `json:"before"`      // there is a NAT: peers observe an address that is not this node's own
	SeenAs     []string `json:"seen_as"`     // observed IP addresses, newest first
	UDPMapping string   `json:"udp_mapping"` // same (endpoint-independent) or varies; "" if unknown
	TCPMapping string   `json:"tcp_mapping"`
	Forwards   bool     `json:"forwards"` // the gateway supports UPnP or NAT-PMP
	Forwarded  []string `json:"forwarded"`
}

// AddressCheck is the result for one address of this node.
type AddressCheck struct {
	Addr       string `json:"addr"`
	Verdict    string `json:"verdict" enum:"reachable,unreachable,not tested"`
	Told       bool   `json:"told"`       // the address is advertised
	Configured bool   `json:"configured"` // it comes from network.announce or network.announce_add
	Why        string `json:"why,omitempty"`
}

// RelayCheck is the result for one relay.
type RelayCheck struct {
	Peer string `json:"peer"`
	Held bool   `json:"held"`          // this node holds a reservation, so peers can reach it through the relay
	Full bool   `json:"full"`          // the relay has no reservations left
	Why  string `json:"why,omitempty"` // why this node has no reservation
}

// PunchCheck counts hole punching attempts. Only the latest attempt with each peer is counted.
type PunchCheck struct {
	Tried  int `json:"tried"`
	Worked int `json:"worked"`
}

// PeerCheck describes the connection to the target peer.
type PeerCheck struct {
	ID        string `json:"id"`
	Path      string `json:"path" enum:",direct,relay"` // "" if not connected
	Transport string `json:"transport"`
	Addr      string `json:"addr"`
}

// Values of AddressCheck.Verdict, and of Report.UDP and Report.TCP.
const (
	AddrReachable, AddrUnreachable, AddrUntried = "reachable", "unreachable", "not tested"
	TransportWorks, TransportBlocked            = "works", "blocked"
)

// Checker holds the parts of a node that the tests use.
type Checker struct {
	Host       host.Host
	Gater      connmgr.ConnectionGater // of the test dials; may be nil
	NAT        *nat.Manager            // nil if Local
	Interfaces *nat.Interfaces
	Failures   *hostopts.Failures
	Filter     *p2phost.NetworkFilter
	Dialback   *dialback.Service

	Bootstrap       []string
	Configured      []multiaddr.Multiaddr // the addresses that the configuration advertises
	Local, RelayOff bool
	NoHolePunching  bool
	MaxClockSkew    time.Duration

	Connect        func(context.Context, peer.AddrInfo) error
	AccessProblems func(context.Context) []feature.Problem
}

const (
	dialbackPeers = 3
	maxDials      = 16              // addresses dialled by one netcheck
	relayWait     = 6 * time.Second // a dial times out after 5 s
)

// Run tests the path to the peer about or, if that is "", to the network as a whole.
func (k *Checker) Run(ctx context.Context, about peer.ID) (Report, error) {
	var connectErr error
	if about != "" {
		connectErr = k.Connect(ctx, peer.AddrInfo{ID: about})
	}
	c := Report{ClockLimit: k.MaxClockSkew.Seconds(), relayOff: k.RelayOff, noHolePunching: k.NoHolePunching}
	asked := k.Dialback.Peers(dialbackPeers)
	if about != "" {
		asked = []peer.ID{about}
	}
	if connectErr != nil {
		asked, c.unasked = nil, connectErr.Error()
	}
	c.DialbackPeers = make([]DialbackPeer, len(asked))
	var wg sync.WaitGroup
	for i, id := range asked {
		wg.Go(func() { c.DialbackPeers[i] = DialbackPeer{id, k.Dialback.Ask(ctx, id)} })
	}
	wg.Go(func() { c.Dials = k.testDials(ctx, about) })
	wg.Wait()
	c.Relays = k.checkRelays(ctx)
	if err := ctx.Err(); err != nil {
		return Report{}, err
	}
	r := k.NAT.Reachability()
	c.Reach, c.Router = r.Status, k.checkRouter(r, c.DialbackPeers)
	c.Addresses = k.checkAddresses(r, c.DialbackPeers)
	if mapping := dialback.ObservedMapping(c.Dials); mapping != "" && c.Router.Before {
		c.Router.UDPMapping = mapping
	}
	c.UDP, c.TCP = transportState(c.Dials, false), transportState(c.Dials, true)
	for i, d := range c.Dials {
		if id, err := peer.Decode(d.Peer); err == nil && d.Why == "" && k.Filter.Reason(id) != "" {
			c.foreign = k.Filter.Reason(id)
			c.Dials[i].Why = c.foreign
		}
	}
	c.HolePunch.Tried = len(r.HolePunches)
	for _, p := range r.HolePunches {
		if p.Err == "" {
			c.HolePunch.Worked++
		}
	}
	c.Clock = medianClockOffset(c.DialbackPeers)
	if about != "" {
		c.Peer = k.checkPeer(about)
	}
	c.Causes = append(k.AccessProblems(ctx), k.mtuCauses(ctx, c.Dials, about == "")...)
	c.diagnose()
	return c, nil
}

// transportState returns the state of TCP, or of QUIC if tcp is false, according to the test dials.
func transportState(dials []dialback.Dial, tcp bool) string {
	is := func(d dialback.Dial, tcp bool) bool { return strings.Contains(d.Addr, "/tcp/") == tcp }
	if slices.ContainsFunc(dials, func(d dialback.Dial) bool { return d.Why == "" && is(d, tcp) }) {
		return TransportWorks
	}
	for _, d := range dials {
		if is(d, tcp) && slices.ContainsFunc(dials, func(other dialback.Dial) bool {
			return other.Peer == d.Peer && other.Why == "" && is(other, !tcp)
		}) {
			return TransportBlocked
		}
	}
	return ""
}

// checkRelays lists the results of this node's requests for reservations. It waits briefly for the first answers.
func (k *Checker) checkRelays(ctx context.Context) []RelayCheck {
	feature.WaitUntil(ctx, relayWait, func() bool {
		return !slices.ContainsFunc(k.NAT.Relays(), func(r nat.Relay) bool { return errors.Is(r.Err, nat.ErrRelayPending) })
	})
	checks := []RelayCheck{}
	for _, r := range k.NAT.Relays() {
		check := RelayCheck{Peer: r.ID.String(), Held: r.Err == nil, Full: r.Limited()}
		if r.Err != nil {
			check.Why = r.Err.Error()
		}
		checks = append(checks, check)
	}
	return checks
}

func (k *Checker) checkRouter(r nat.Reachability, peers []DialbackPeer) RouterCheck {
	c := RouterCheck{UDPMapping: r.UDPMapping, TCPMapping: r.TCPMapping, Forwards: r.Router, SeenAs: []string{}, Forwarded: []string{}}
	var observed []multiaddr.Multiaddr
	for _, seen := range slices.Backward(r.Seen) {
		observed = append(observed, seen.Addr)
	}
	for _, addr := range reachedAddrs(peers) {
		if isPrivate := !manet.IsPublicAddr(addr); isPrivate && !multiaddr.Contains(k.Host.Addrs(), addr) {
			observed = append(observed, addr) // as for a container on a LAN; r.Seen has only public addresses
		}
	}
	for _, addr := range observed {
		if ip, ok := addrs.IP(addr); ok && !slices.Contains(c.SeenAs, ip.String()) {
			c.SeenAs = append(c.SeenAs, ip.String())
		}
		c.Before = c.Before || !k.Interfaces.Own(addr, time.Now())
	}
	for _, m := range r.Mappings {
		c.Forwarded = append(c.Forwarded, m.Outside.String())
	}
	return c
}

// checkAddresses reports for each direct address of this node whether peers can reach it. Dial-back results take precedence
// over earlier AutoNAT results.
func (k *Checker) checkAddresses(r nat.Reachability, peers []DialbackPeer) []AddressCheck {
	checks := []AddressCheck{}
	announced := k.Host.Addrs()
	all := multiaddr.Unique(slices.Concat(announced, r.Reachable, r.Unreachable, r.Untried, reachedAddrs(peers)))
	slices.SortFunc(all, multiaddr.Multiaddr.Compare)
	for _, addr := range all {
		if addrs.IsCircuit(addr) || manet.IsIPLoopback(addr) && !k.Local {
			continue
		}
		c := AddressCheck{
			Addr: addr.String(), Verdict: AddrUntried, Told: slices.ContainsFunc(announced, addr.Equal),
			Configured: slices.ContainsFunc(k.Configured, addr.Equal),
		}
		if slices.ContainsFunc(r.Reachable, addr.Equal) {
			c.Verdict = AddrReachable
		} else if slices.ContainsFunc(r.Unreachable, addr.Equal) {
			c.Verdict, c.Why = AddrUnreachable, "peers could not dial it back"
		}
		c.applyDialbacks(peers)
		checks = append(checks, c)
	}
	return checks
}

// reachedAddrs returns the IP addresses and ports at which a dial-back has succeeded, whether or not this node advertises them.
func reachedAddrs(peers []DialbackPeer) (reached []multiaddr.Multiaddr) {
	for _, p := range peers {
		for _, d := range p.Dials {
			addr, _ := multiaddr.NewMultiaddr(d.Addr)
			if ip, isIP := addrs.IP(addr); isIP && d.Why == "" && !ip.IsLoopback() && addrs.KnownTransport(addr[1:]) {
				reached = append(reached, addr)
			}
		}
	}
	return reached
}

// applyDialbacks updates the verdict from the dial-back results. One successful dial outweighs any number of failures.
func (c *AddressCheck) applyDialbacks(peers []DialbackPeer) {
	heard := false
	for _, w := range peers {
		for _, d := range w.Dials {
			switch {
			case d.Addr != c.Addr:
			case d.Why == "":
				c.Verdict, c.Why = AddrReachable, ""
				return
			case !heard:
				heard = true
				c.Verdict, c.Why = AddrUnreachable, d.Why
			}
		}
	}
}

// medianClockOffset returns the median of how far this node's clock is ahead of the dial-back peers' clocks, or nil if there
// is no sample. With an even number of samples it picks the value closest to 0 between the middle two, because two peers
// that disagree prove nothing about this node.
func medianClockOffset(peers []DialbackPeer) *float64 {
	var offsets []float64
	for _, w := range peers {
		if w.Clock != nil {
			offsets = append(offsets, *w.Clock)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	median := min(max(0, offsets[(len(offsets)-1)/2]), offsets[len(offsets)/2])
	return &median
}

func (k *Checker) checkPeer(id peer.ID) *PeerCheck {
	c := &PeerCheck{ID: id.String()}
	conns := k.Host.Network().ConnsToPeer(id)
	if len(conns) == 0 {
		return c
	}
	addr := addrs.BestConn(conns).RemoteMultiaddr()
	c.Path, c.Transport, c.Addr = "direct", addrs.Transport(addr), addr.String()
	if addrs.IsCircuit(addr) {
		c.Path = "relay"
	}
	return c
}
