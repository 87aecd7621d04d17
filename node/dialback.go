package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// A node may ask another to dial it back. AutoNAT v2 does so for addresses that the host found by itself; this is for those that it
// tells others, which a person may have written, and says why each does not answer. The stream carries two JSON objects, both from
// the one that is asked: a greeting at once, and what came of its dials. It dials no address that the asking node does not tell all
// others anyway, so it helps nobody to reach a third.

const (
	dialbackAddrs   = 8                // that are dialled for one peer
	dialbackBytes   = 16 << 10         // of an answer
	dialbackTimeout = 2 * scoutTimeout // of an exchange

	// dialbacksAtOnce are done in dialbackPause at most, for each peer one. Guesses: people ask, and seldom.
	dialbacksAtOnce = 4
	dialbackPause   = 5 * time.Second
)

func dialbackProtocol(network string) protocol.ID {
	return protocol.ID(prefix + network + "/dialback/1.0.0")
}

// greeting is what a peer says first.
type greeting struct {
	Clock   int64  `json:"clock"`   // its wall clock, unix ms
	Status  string `json:"status"`  // how others reach it, as Reachability.Status
	Mapping string `json:"mapping"` // how its router maps UDP ports, as Reachability.UDPMapping
	Busy    bool   `json:"busy"`    // it does not dial back now, and nothing follows
}

// dialbacks bounds what a node does for others.
type dialbacks struct {
	refused atomic.Uint64

	mu  sync.Mutex
	now map[peer.ID]bool // at most dialbacksAtOnce
}

// begin takes a place for p, which is free again after dialbackPause at the earliest; end must be called if there is one.
func (d *dialbacks) begin(p peer.ID) (end func(), ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.now[p] || len(d.now) >= dialbacksAtOnce {
		d.refused.Add(1)
		return nil, false
	}
	if d.now == nil {
		d.now = map[peer.ID]bool{}
	}
	d.now[p] = true
	began := time.Now()
	return func() {
		time.AfterFunc(dialbackPause-time.Since(began), func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			delete(d.now, p)
		})
	}, true
}

// serveDialback dials the peer that asks.
func (n *Node) serveDialback(s network.Stream) {
	asking := s.Conn().RemotePeer()
	end, ok := n.dialbacks.begin(asking)
	if ok {
		defer end()
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialbackTimeout)
	defer cancel()
	_ = s.SetDeadline(time.Now().Add(dialbackTimeout))
	own := n.Reachability()
	answer := json.NewEncoder(s)
	err := answer.Encode(greeting{Clock: time.Now().UnixMilli(), Status: own.Status, Mapping: own.UDPMapping, Busy: !ok})
	if err == nil && ok {
		remote, gater := s.Conn().RemoteMultiaddr(), n.gater
		if gater == nil {
			gater = safeFor{remote: remote}
		}
		err = answer.Encode(n.scout(ctx, gater, []peer.AddrInfo{{ID: asking, Addrs: n.toldBy(asking, remote)}}))
	}
	if err != nil {
		_ = s.Reset()
		return
	}
	_ = s.Close()
}

// toldBy are the addresses that a connected peer tells as its own and that are safe to dial, at most dialbackAddrs.
func (n *Node) toldBy(id peer.ID, remote multiaddr.Multiaddr) []multiaddr.Multiaddr {
	addrs := safe(n.host.Peerstore().Addrs(id), remote)
	slices.SortFunc(addrs, multiaddr.Multiaddr.Compare)
	return addrs[:min(len(addrs), dialbackAddrs)]
}

// safe leaves of the addresses that a peer at remote tells those of the Internet and those of its own machine. Others are of a
// network that this node is in and perhaps the peer is not, or of this machine: it could have them searched for open ports.
func safe(told []multiaddr.Multiaddr, remote multiaddr.Multiaddr) []multiaddr.Multiaddr {
	return slices.DeleteFunc(slices.Clone(told), func(addr multiaddr.Multiaddr) bool {
		own := !isCircuit(remote) && len(addr) > 0 && addr[0].Equal(&remote[0])
		return isCircuit(addr) || !own && !manet.IsPublicAddr(addr)
	})
}

// safeFor keeps a host to what is safe to dial for a peer at remote: a name passes for one of the Internet until it is looked up.
type safeFor struct {
	loopbackOnly // which judges nothing but what is dialled
	remote       multiaddr.Multiaddr
}

func (s safeFor) InterceptAddrDial(_ peer.ID, addr multiaddr.Multiaddr) bool {
	return len(safe([]multiaddr.Multiaddr{addr}, s.remote)) > 0
}

// Witness is a peer that was asked to dial this node back, and what it said.
type Witness struct {
	Peer    string   `json:"peer"`
	Clock   *float64 `json:"clock_offset_seconds"` // how far this node's wall clock is ahead of its own; null: it did not say
	Status  string   `json:"reachability"`         // its own: public, private; "": it does not know
	Mapping string   `json:"udp_mapping"`          // of its own router: same, varies; "": it does not know, or has none
	Dials   []Dial   `json:"dials"`                // of the addresses that this node tells it
	Why     string   `json:"why,omitempty"`        // it did not answer to the end
}

var errBusy = errors.New("is rate-limiting dial-back requests")

// askDialback asks a connected peer to dial this node back, and once more when it has just done so.
func (n *Node) askDialback(ctx context.Context, id peer.ID) Witness {
	w := Witness{Peer: id.String(), Dials: []Dial{}}
	err := n.hearDialback(ctx, id, &w)
	if errors.Is(err, errBusy) {
		select {
		case <-time.After(dialbackPause):
		case <-ctx.Done():
		}
		err = n.hearDialback(ctx, id, &w)
	}
	if err != nil {
		w.Why = strings.ToValidUTF8(err.Error(), "")
	}
	return w
}

func (n *Node) hearDialback(ctx context.Context, id peer.ID, w *Witness) error {
	ctx, cancel := context.WithTimeout(ctx, dialbackTimeout+time.Second)
	defer cancel()
	s, err := n.host.NewStream(network.WithAllowLimitedConn(ctx, "dialback"), id, dialbackProtocol(n.cfg.Network.Name))
	if err != nil {
		return fmt.Errorf("ask %s to dial back: %w", id, err)
	}
	defer s.Reset()
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	began := time.Now()
	_ = s.CloseWrite() // it fails when the whole answer has come already
	answer := json.NewDecoder(io.LimitReader(s, dialbackBytes))
	var g greeting
	if err := answer.Decode(&g); err != nil {
		return fmt.Errorf("%s did not answer the dial-back request: %w", id, err)
	}
	middle := began.Add(time.Since(began) / 2) // of the way there and back
	ahead := middle.Sub(time.UnixMilli(g.Clock)).Seconds()
	w.Clock = &ahead
	w.Status, w.Mapping = g.Status, g.Mapping
	if g.Busy {
		return fmt.Errorf("%s %w: ask again in %s", id, errBusy, dialbackPause)
	}
	var dials []Dial
	if err := answer.Decode(&dials); err != nil {
		return fmt.Errorf("%s did not report its dial results: %w", id, err)
	}
	w.Dials = append(w.Dials, dials[:min(len(dials), dialbackAddrs)]...)
	return nil
}

// witnesses are connected peers that dial back when they are asked, at most most: those of the Internet first, and those that are
// connected directly.
func (n *Node) witnesses(most int) []peer.ID {
	type candidate struct {
		id   peer.ID
		rank int
	}
	var all []candidate
	for _, id := range n.host.Network().Peers() {
		speaks, err := n.host.Peerstore().SupportsProtocols(id, dialbackProtocol(n.cfg.Network.Name))
		conns := n.host.Network().ConnsToPeer(id)
		if err != nil || len(speaks) == 0 || len(conns) == 0 {
			continue
		}
		c := candidate{id: id}
		if addr := best(conns).RemoteMultiaddr(); isCircuit(addr) {
			c.rank = 2
		} else if !manet.IsPublicAddr(addr) {
			c.rank = 1
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.id, b.id)) })
	ids := make([]peer.ID, min(len(all), most))
	for i := range ids {
		ids[i] = all[i].id
	}
	return ids
}
