// This file holds Gate, which keeps non-members of a network with authorities from using the protocols of a host.

package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/topicgate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrNotAdmitted means that the peer is not a member according to the access list that this node holds.
var ErrNotAdmitted = errors.New("the authorities of the network have not admitted this peer")

// gateTimeout is how long a stream waits for its peer to be admitted. Guess: an exchange of lists takes two round trips. It is
// below policy.SyncTimeout, so that a non-member learns why its sync fails.
const gateTimeout = 8 * time.Second

// Gate keeps non-members of a network with authorities from using the protocols of a host. It admits only the authorities until a
// Replica that has the gate in its Config supplies the access list. Create one with NewGate, and create pubsub and the
// network's discovery on the host that Guard returns. Its methods are safe for concurrent use.
type Gate struct {
	roots    []gossipstate.ID
	overRate atomic.Int32 // callers of admitOverRate

	undecided atomic.Int32            // callers of awaitReader
	serving   atomic.Pointer[Replica] // set while the replica serves readers
	reading   atomic.Pointer[Replica] // set while it is a reader itself

	topics    *topicgate.Gate
	networks  sync.Map    // the names of the networks whose topics are gated
	protocols sync.Map    // the protocol.ID of each guarded stream so far
	pubsubIDs sync.Map    // the protocol.IDs of the pubsubs that were created on a guarded host
	hasPubsub atomic.Bool // there is such a pubsub
	fansOut   atomic.Bool // it was created on PubsubHost, and so reaches all connections of a peer
	ownsHost  atomic.Bool // see Config.OwnsHost
	attached  atomic.Bool // a replica uses the gate
	stopped   atomic.Bool // the replica has ended, so no further peer will be admitted

	mu          sync.Mutex
	list        *gossipstate.Access
	exchanges   map[network.Conn]exchangeState
	deniedUntil map[peer.ID]time.Time // non-members that the current list has refused
	refused     []RefusedPeer         // the latest first
	changed     chan struct{}         // closed and replaced when the list or an exchange changes
}

// exchangeState is the progress of the access exchange that the peer on one connection has started.
type exchangeState struct {
	requests int       // how often the peer has requested the list
	since    time.Time // when that count began
	invited  bool      // see Gate.Invited
	referred bool      // the peer is a reader that has been sent to other members
	identity identity

	versions *atomic.Pointer[[]wire.Want] // see Gate.peerVersions
}

// NewGate returns the gate of a network with the given configured authorities. There must be at least one, and their keys must be Ed25519.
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
	g.topics = topicgate.New(namePrefix, topicPolicy{g})
	g.list = gossipstate.New(gossipstate.Config{}).Access(g.roots)
	return g, nil
}

// Admits reports whether p is a member according to the access list that this node holds. A nil Gate, as in an open network, admits
// every peer.
func (g *Gate) Admits(p peer.ID) bool {
	if g == nil {
		return true
	}
	id, err := OwnerOf(p)
	g.mu.Lock()
	defer g.mu.Unlock()
	return err == nil && g.list.Member(id)
}

// Submits reports whether the access list lets owner submit jobs to all members: owner is an authority, or a rule lets it write keys
// that begin with gossipstate.WorkPrefix. In an open network it returns false.
func (g *Gate) Submits(owner gossipstate.ID) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	prefix, writers, _ := g.list.Writers().Rule(gossipstate.WorkPrefix)
	return g.list.Authority(owner) || prefix == gossipstate.WorkPrefix && slices.Contains(writers, owner)
}

// holdsList reports whether this node holds the list of an authority.
func (g *Gate) holdsList() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.list.Held()
}

// set replaces the access list.
func (g *Gate) set(list *gossipstate.Access) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.list = list
	clear(g.deniedUntil)
	g.broadcast()
	g.topics.Refresh()
}

// stop ends all waits for admission.
func (g *Gate) stop() {
	g.stopped.Store(true)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.broadcast()
}

// deny records that the non-member p was refused, so that its connections are closed at once for listRetry. A node that holds
// no list denies no peer, because p may be the one that brings it.
func (g *Gate) deny(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.list.Held() {
		g.deniedUntil[p] = time.Now().Add(listRetry)
	}
}

// denied reports whether p was denied less than listRetry ago.
func (g *Gate) denied(p peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.deniedUntil[p])
}

// broadcast wakes all callers of await. The caller must hold mu.
func (g *Gate) broadcast() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// updateExchange calls f with the state of c's exchange, and wakes all callers of await.
func (g *Gate) updateExchange(c network.Conn, f func(*exchangeState)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	v := g.exchanges[c]
	f(&v)
	g.exchanges[c] = v
	g.broadcast()
}

// peerVersions returns where the versions of the authorities that the peer on c holds are recorded, once it has been
// sent the lists of this node. The record stays readable after c has closed.
func (g *Gate) peerVersions(c network.Conn) (versions *atomic.Pointer[[]wire.Want]) {
	g.updateExchange(c, func(v *exchangeState) {
		if v.versions == nil {
			v.versions = new(atomic.Pointer[[]wire.Want])
		}
		versions = v.versions
	})
	return versions
}

// exchange returns the state of c's exchange.
func (g *Gate) exchange(c network.Conn) exchangeState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.exchanges[c]
}

// connClosed drops the state of a closed connection.
func (g *Gate) connClosed(c network.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.exchanges, c)
	g.broadcast()
}

// prune drops expired denials and the state of closed connections. A stream may still be served after connClosed was called.
func (g *Gate) prune() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.exchanges, func(c network.Conn, _ exchangeState) bool { return c.IsClosed() })
	maps.DeleteFunc(g.deniedUntil, func(_ peer.ID, until time.Time) bool { return time.Now().After(until) })
}

// await returns nil as soon as p is admitted. It returns ErrNotAdmitted when giveUp returns true or ctx ends.
func (g *Gate) await(ctx context.Context, p peer.ID, giveUp func() bool) error {
	switch {
	case g.admitsInTime(ctx, p, giveUp):
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %s: %w", ErrNotAdmitted, p, ctx.Err())
	}
	return fmt.Errorf("%w: %s", ErrNotAdmitted, p)
}

// admitsInTime is await without the cost of an error.
func (g *Gate) admitsInTime(ctx context.Context, p peer.ID, giveUp func() bool) (admitted bool) {
	g.waitUntil(ctx, func() bool {
		admitted = g.Admits(p)
		return admitted || giveUp()
	})
	return admitted
}

// waitUntil calls done after each change of the list or of an exchange, until it returns true, ctx ends or the replica stops.
func (g *Gate) waitUntil(ctx context.Context, done func() bool) {
	for {
		g.mu.Lock()
		changed := g.changed
		g.mu.Unlock()
		if done() || g.stopped.Load() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
