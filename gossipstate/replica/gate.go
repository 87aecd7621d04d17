package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// ErrNotAdmitted: the peer is no member of the network, as far as this node knows.
var ErrNotAdmitted = errors.New("the authorities of the network have not admitted this peer")

// gateTimeout is how long a stream waits for its peer to be admitted. Guess: an exchange of lists takes two round trips.
const gateTimeout = 10 * time.Second

// Gate keeps whoever is no member of a network with authorities from what runs on a host. It knows nobody but the authorities
// until a Replica that has it in its Config tells it the access list. Make one with NewGate, and everything else (pubsub, DHT) on
// the host that Guard returns. Its methods may be called concurrently.
type Gate struct {
	roots []gossipstate.ID

	mu          sync.Mutex
	list        *gossipstate.Access
	exchanges   map[network.Conn]exchangeState
	deniedUntil map[peer.ID]time.Time // until then: they have been told that they are on no list, which is still the same
	changed     chan struct{}         // closed, and replaced, when the list has changed or somebody was turned away
}

// exchangeState is what the other end of a connection has had of the access exchange.
type exchangeState struct {
	requests int  // times that it has asked for the list
	served   bool // it has got it
}

// NewGate is the gate of a network in whose configuration these authorities stand; at least one. Their keys must be Ed25519.
func NewGate(authorities ...peer.ID) (*Gate, error) {
	if len(authorities) == 0 {
		return nil, errors.New("a network without authorities is open and has no gate")
	}
	g := &Gate{exchanges: map[network.Conn]exchangeState{}, deniedUntil: map[peer.ID]time.Time{}, changed: make(chan struct{})}
	for _, p := range authorities {
		id, err := OwnerOf(p)
		if err != nil {
			return nil, fmt.Errorf("authority: %w", err)
		}
		g.roots = append(g.roots, id)
	}
	g.list = gossipstate.New(gossipstate.Config{}).Access(g.roots)
	return g, nil
}

// Admits says whether p may take part, as far as this node knows. A nil Gate, that of an open network, admits everybody.
func (g *Gate) Admits(p peer.ID) bool {
	if g == nil {
		return true
	}
	id, err := OwnerOf(p)
	g.mu.Lock()
	defer g.mu.Unlock()
	return err == nil && g.list.Member(id)
}

// Submits says whether the authorities have everybody work for owner: it is one of them, or they have a rule that lets it
// write what begins with gossipstate.WorkPrefix. In an open network nobody does.
func (g *Gate) Submits(owner gossipstate.ID) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	prefix, writers, _ := g.list.Writers().Rule(gossipstate.WorkPrefix)
	return g.list.Authority(owner) || prefix == gossipstate.WorkPrefix && slices.Contains(writers, owner)
}

// set has list count from now on.
func (g *Gate) set(list *gossipstate.Access) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.list = list
	clear(g.deniedUntil)
	g.broadcast()
}

// deny notes that p, who is no member, has the list. Who holds none itself tells nobody: p may be the one to bring it.
func (g *Gate) deny(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.list.Held() {
		g.deniedUntil[p] = time.Now().Add(listRetry)
	}
}

// denied says whether p was told a moment ago that it is no member.
func (g *Gate) denied(p peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.deniedUntil[p])
}

// broadcast wakes all who wait. The caller holds mu.
func (g *Gate) broadcast() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// updateExchange calls f with what the other end of c has had of the exchange, and wakes all who wait.
func (g *Gate) updateExchange(c network.Conn, f func(*exchangeState)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	v := g.exchanges[c]
	f(&v)
	g.exchanges[c] = v
	g.broadcast()
}

// served says whether the other end of c has got the list.
func (g *Gate) served(c network.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.exchanges[c].served
}

// connClosed forgets c, which is closed.
func (g *Gate) connClosed(c network.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.exchanges, c)
	g.broadcast()
}

// prune forgets connections that are closed, as a stream may be served after that, and what is over.
func (g *Gate) prune() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.exchanges, func(c network.Conn, _ exchangeState) bool { return c.IsClosed() })
	maps.DeleteFunc(g.deniedUntil, func(_ peer.ID, until time.Time) bool { return time.Now().After(until) })
}

// await returns nil as soon as p is admitted; ErrNotAdmitted once over says that there is no more to wait for, or ctx ends.
func (g *Gate) await(ctx context.Context, p peer.ID, over func() bool) error {
	for {
		g.mu.Lock()
		turned := g.changed
		g.mu.Unlock()
		switch {
		case g.Admits(p):
			return nil
		case over():
			return fmt.Errorf("%w: %s", ErrNotAdmitted, p)
		}
		select {
		case <-turned:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s: %w", ErrNotAdmitted, p, ctx.Err())
		}
	}
}

// Guard is h for everything but the access exchange: streams from and to a peer wait until it is admitted, and end when it is
// not. A nil Gate returns h itself.
func (g *Gate) Guard(h host.Host) host.Host {
	if _, guarded := h.(*guardedHost); g == nil || guarded {
		return h
	}
	return &guardedHost{h, g}
}

type guardedHost struct {
	host.Host
	gate *Gate
}

// bare is the host inside h, if that is guarded.
func bare(h host.Host) host.Host {
	if guarded, is := h.(*guardedHost); is {
		return guarded.Host
	}
	return h
}

// awaitAdmission waits for p to be admitted while it is connected.
func (h *guardedHost) awaitAdmission(ctx context.Context, p peer.ID) error {
	if h.gate.Admits(p) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return h.gate.await(ctx, p, func() bool { return h.Network().Connectedness(p) == network.NotConnected })
}

func (h *guardedHost) Connect(ctx context.Context, info peer.AddrInfo) error {
	if err := h.Host.Connect(ctx, info); err != nil {
		return err
	}
	return h.awaitAdmission(ctx, info.ID)
}

func (h *guardedHost) NewStream(ctx context.Context, p peer.ID, protocols ...protocol.ID) (network.Stream, error) {
	if !h.gate.Admits(p) {
		if noDial, _ := network.GetNoDial(ctx); !noDial {
			if err := h.Host.Connect(ctx, peer.AddrInfo{ID: p}); err != nil {
				return nil, err
			}
		}
		if err := h.awaitAdmission(ctx, p); err != nil {
			return nil, err
		}
	}
	return h.Host.NewStream(ctx, p, protocols...)
}

func (h *guardedHost) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, h.guardHandler(handler))
}

func (h *guardedHost) SetStreamHandlerMatch(id protocol.ID, match func(protocol.ID) bool, handler network.StreamHandler) {
	h.Host.SetStreamHandlerMatch(id, match, h.guardHandler(handler))
}

// guardHandler is handler for members alone.
func (h *guardedHost) guardHandler(handler network.StreamHandler) network.StreamHandler {
	return func(s network.Stream) {
		if h.awaitAdmission(context.Background(), s.Conn().RemotePeer()) != nil {
			s.Reset()
			return
		}
		handler(s)
	}
}
