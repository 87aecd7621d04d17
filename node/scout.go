package node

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
)

// scoutTimeout bounds a dial: a transport gives up after 5 s, and says more than a deadline does.
const scoutTimeout = 6 * time.Second

// Dial is an attempt to reach one address of a peer, and no other.
type Dial struct {
	Peer    string  `json:"peer"`
	Addr    string  `json:"addr"` // multiaddr without /p2p/
	Seconds float64 `json:"seconds"`
	SeenAs  string  `json:"seen_as,omitempty"` // where the peer saw the dial come from
	Why     string  `json:"why,omitempty"`     // it did not answer; empty: it did

	from scoutPort
}

// scoutPort names the host that made a dial. Over UDP it makes all from one port; over TCP each from its own.
type scoutPort struct {
	tcp bool
	n   int
}

// scout dials each address by itself and says of each what came of it. It does so from hosts that are there for this alone, each of
// which dials one address of a peer at most: this node's own host would use the connection that it has, and dial other addresses too.
// gater judges what names stand for; nil: they may be dialled.
func (n *Node) scout(ctx context.Context, gater connmgr.ConnectionGater, targets []peer.AddrInfo) []Dial {
	dials := []Dial{}
	jobs := map[scoutPort][]int{}
	for _, t := range targets {
		next := map[bool]int{}
		for _, addr := range t.Addrs {
			tcp := isTCP(addr)
			from := scoutPort{tcp, next[tcp]}
			next[tcp]++
			jobs[from] = append(jobs[from], len(dials))
			dials = append(dials, Dial{Peer: t.ID.String(), Addr: addr.String(), from: from})
		}
	}
	var wg sync.WaitGroup
	for _, job := range jobs {
		wg.Go(func() {
			h, err := scoutHost(gater)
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

// scoutHost is a host that only dials.
func scoutHost(gater connmgr.ConnectionGater) (host.Host, error) {
	secured, err := transports()
	if err != nil {
		return nil, err
	}
	h, err := libp2p.New(
		libp2p.NoListenAddrs, secured, libp2p.ResourceManager(&network.NullResourceManager{}), libp2p.DisableMetrics(), libp2p.Ping(false),
		libp2p.DisableIdentifyAddressDiscovery(), libp2p.UDPBlackHoleSuccessCounter(nil), libp2p.IPv6BlackHoleSuccessCounter(nil),
		libp2p.ConnectionGater(gater))
	if err != nil {
		return nil, fmt.Errorf("create a host for test dials: %w", err)
	}
	return h, nil
}

// try makes the dial from h.
func (d *Dial) try(ctx context.Context, h host.Host) {
	ctx, cancel := context.WithTimeout(ctx, scoutTimeout)
	defer cancel()
	id, err := peer.Decode(d.Peer)
	if err != nil {
		d.Why = err.Error()
		return
	}
	identified, err := h.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted), eventbus.BufSize(netcheckDials))
	if err != nil {
		d.Why = err.Error()
		return
	}
	defer identified.Close()
	began := time.Now()
	err = bootstrap.Dial(ctx, h, peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(d.Addr)}})
	d.Seconds = time.Since(began).Seconds()
	if failed := (*bootstrap.DialError)(nil); errors.As(err, &failed) {
		for _, why := range failed.Failures {
			d.Why = why
		}
		return
	}
	for { // the connection is made when the peer has said all this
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

// mappingSeen is how a router maps UDP ports, by where peers at different addresses saw dials that were made from one port: NATSame,
// NATVaries, or "" when fewer than two did. A host has a port for each version of IP.
func mappingSeen(dials []Dial) string {
	type port struct {
		host scoutPort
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
			return NATVaries
		default:
			mapping = NATSame
		}
	}
	return mapping
}

// ipText is the part of a multiaddr that names a machine: /ip4/203.0.113.7.
func ipText(addr string) string {
	parts := strings.SplitN(addr, "/", 4)
	return strings.Join(parts[:min(len(parts), 3)], "/")
}
