// This file holds test dials of single addresses from temporary hosts.

package dialback

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/discovery/hostopts"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

// dialTimeout limits one dial. It exceeds the transports' own timeout of 5 s, whose errors are more informative.
const dialTimeout = 6 * time.Second

// identifyBuffer holds the identify events of all dials of one host. A netcheck dials at most 16 addresses.
const identifyBuffer = 16

// Dial is the result of a test dial of exactly one address of a peer. Its JSON encoding is part of the protocol.
type Dial struct {
	Peer    string  `json:"peer"`
	Addr    string  `json:"addr"` // multiaddr without /p2p/
	Seconds float64 `json:"seconds"`
	SeenAs  string  `json:"seen_as,omitempty"` // the source address that the peer observed
	Why     string  `json:"why,omitempty"`     // why the dial failed; empty on success

	from dialerID
}

// dialerID identifies the temporary host that made a dial. A host uses one source port for all UDP dials, and a new one for
// each TCP dial.
type dialerID struct {
	tcp bool
	n   int
}

// DialEach dials every address of every target separately and returns the results. It uses temporary hosts, each of which
// dials at most one address per peer, because the node's own host would reuse an existing connection or try other addresses.
// gater filters the resolved addresses; nil allows all. Addresses for browsers are skipped.
func DialEach(ctx context.Context, gater connmgr.ConnectionGater, targets []peer.AddrInfo) []Dial {
	dials := []Dial{}
	jobs := map[dialerID][]int{}
	for _, t := range targets {
		next := map[bool]int{}
		for _, addr := range t.Addrs {
			if addrs.ForBrowsers(addr) {
				continue
			}
			tcp := addrs.IsTCP(addr)
			from := dialerID{tcp, next[tcp]}
			next[tcp]++
			jobs[from] = append(jobs[from], len(dials))
			dials = append(dials, Dial{Peer: t.ID.String(), Addr: addr.String(), from: from})
		}
	}
	var wg sync.WaitGroup
	for _, job := range jobs {
		wg.Go(func() {
			h, err := newDialHost(gater)
			if err != nil {
				for _, i := range job {
					dials[i].Why = err.Error()
				}
				return
			}
			defer h.Close()
			var each sync.WaitGroup
			for _, i := range job {
				each.Go(func() { dials[i].try(ctx, h) })
			}
			each.Wait()
		})
	}
	wg.Wait()
	return dials
}

// newDialHost returns a host that dials but does not listen.
func newDialHost(gater connmgr.ConnectionGater) (host.Host, error) {
	shared, err := hostopts.New(hostopts.Config{})
	if err != nil {
		return nil, err
	}
	h, err := libp2p.New(
		libp2p.NoListenAddrs, shared, libp2p.ResourceManager(&network.NullResourceManager{}), libp2p.DisableMetrics(), libp2p.Ping(false),
		libp2p.DisableIdentifyAddressDiscovery(), libp2p.ConnectionGater(gater))
	if err != nil {
		return nil, fmt.Errorf("create a host for test dials: %w", err)
	}
	return h, nil
}

// try performs the dial from h and records the result in d.
func (d *Dial) try(ctx context.Context, h host.Host) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	id, err := peer.Decode(d.Peer)
	if err != nil {
		d.Why = err.Error()
		return
	}
	identified, err := h.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted), eventbus.BufSize(identifyBuffer))
	if err != nil {
		d.Why = err.Error()
		return
	}
	defer identified.Close()
	began := time.Now()
	err = bootstrap.Dial(ctx, h, conns.Command, peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(d.Addr)}})
	d.Seconds = time.Since(began).Seconds()
	if failed := (*bootstrap.DialError)(nil); errors.As(err, &failed) {
		for _, why := range failed.Failures {
			d.Why = why
		}
		return
	}
	for { // identify has completed by the time Dial returns
		select {
		case e := <-identified.Out():
			if e := e.(event.EvtPeerIdentificationCompleted); e.Peer == id && e.ObservedAddr != nil {
				d.SeenAs = e.ObservedAddr.String()
				return
			}
		default:
			return
		}
	}
}

// ObservedMapping returns the NAT's mapping behaviour for UDP, by comparing what peers at different IP addresses observed
// for dials from the same source port. It returns "" if there are fewer than two such observations. A host has one source
// port per IP version.
func ObservedMapping(dials []Dial) string {
	type port struct {
		host dialerID
		ip6  bool
	}
	first, mapping := map[port]Dial{}, ""
	for _, d := range dials {
		if d.SeenAs == "" || d.from.tcp {
			continue
		}
		from := port{d.from, strings.HasPrefix(d.SeenAs, "/ip6/")}
		other, known := first[from]
		switch {
		case !known:
			first[from] = d
		case ipText(d.Addr) == ipText(other.Addr):
		case d.SeenAs != other.SeenAs:
			return nat.MappingVaries
		default:
			mapping = nat.MappingSame
		}
	}
	return mapping
}

// ipText returns the host part of a multiaddr, such as /ip4/203.0.113.7.
func ipText(addr string) string {
	parts := strings.SplitN(addr, "/", 4)
	return strings.Join(parts[:min(len(parts), 3)], "/")
}
