// This file holds the exceptions that a Gate makes for readers.
//
// Invariant: Admits is false for a reader, so every guarded protocol refuses it. Beyond what any non-member reaches,
// it has only the feed stream, the rumors that topicPolicy lets through, and relayed connections to members.

package replica

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/readers"
)

// ReaderTag is the tag with which a replica protects its readers in the host's connection manager.
const ReaderTag = readers.Tag

// maxUndecided is how many connections of non-members may wait to show that they are of readers. Guess.
const maxUndecided = 32

// IsReader reports whether p reads published topics without being a member. p is a peer that this node serves, or this
// node itself. g may be nil.
func (g *Gate) IsReader(p peer.ID) bool {
	if g == nil {
		return false
	}
	if r := g.reading.Load(); r != nil {
		return p == r.host.ID()
	}
	return g.serves(p)
}

// Readers returns the number of connections on which this node serves readers. g may be nil.
func (g *Gate) Readers() int {
	if r := g.server(); r != nil {
		return r.readers.Len()
	}
	return 0
}

// server returns the replica that serves readers, or nil if no topic is published. g may be nil.
func (g *Gate) server() *Replica {
	if g == nil {
		return nil
	}
	return g.serving.Load()
}

// serves reports whether p is a reader of this node.
func (g *Gate) serves(p peer.ID) bool {
	r := g.server()
	return r != nil && r.readers.Has(p)
}

// hasSlot reports whether a reader is served on c.
func (g *Gate) hasSlot(c network.Conn) bool {
	r := g.server()
	return r != nil && r.readers.Slot(c) != nil
}

// listens reports whether p gets any of this node's changes. g may be nil.
func (g *Gate) listens(p peer.ID) bool { return g.Admits(p) || g.serves(p) }

// mayBeReader reports whether p is a non-member while a topic is published.
func (g *Gate) mayBeReader(p peer.ID) bool { return g.server() != nil && !g.Admits(p) }

// MayBeReader lets package discovery leave readers out of its neighbours, and of the peers that it passes on.
func (h *guardedHost) MayBeReader(p peer.ID) bool { return h.gate.mayBeReader(p) }

// awaitReader gives the non-member on c some time to ask for a published topic.
func (g *Gate) awaitReader(ctx context.Context, c network.Conn) {
	defer g.undecided.Add(-1)
	if g.undecided.Add(1) > maxUndecided {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listGrace)
	defer cancel()
	g.admitsInTime(ctx, c.RemotePeer(), func() bool { return c.IsClosed() || g.hasSlot(c) || g.exchange(c).referred })
}

// addReader makes the peer on c a reader, or returns the limit that refuses it.
func (r *Replica) addReader(c network.Conn, syncs bool) *readers.Limit {
	if r.cfg.OwnsHost && !r.gate.fansOut.Load() {
		r.closeOtherConns(c)
	}
	isNew, refusal := r.readers.Add(c, syncs)
	if refusal != nil {
		r.noteRefusedReader(c, refusal)
	}
	if !isNew {
		return refusal
	}
	r.counters.one(CountReaders, "accepted")
	r.gate.topics.RefreshPeer(c.RemotePeer())
	r.gate.updateExchange(c, func(v *exchangeState) { v.referred = false })
	return nil
}

// noteRefusedReader counts and logs that a limit has refused the reader on c.
func (r *Replica) noteRefusedReader(c network.Conn, limit *readers.Limit) {
	r.counters.one(CountReaders, "full")
	if r.readers.NoteReached(limit) && r.refusals.Allow() {
		r.log.Warn("refused a reader", "addr", c.RemoteMultiaddr(), "reason", limit.Detail, "hint", limit.Hint)
	}
}

// closeOtherConns closes the earlier connections of the reader on c. Without PubsubHost, pubsub writes to only one of them,
// which is dead if the reader has restarted.
func (r *Replica) closeOtherConns(c network.Conn) {
	isOther := func(slot *readers.Slot) bool { return slot.Conn != c && slot.Conn.RemotePeer() == c.RemotePeer() }
	for _, other := range r.readers.Remove(isOther) {
		_ = other.Close()
	}
}

// addFurtherConn gives c a slot if its peer is a reader on another connection, so that c is not closed as that of a
// non-member. A peer may have dialled two addresses at once, or may have punched a hole.
func (r *Replica) addFurtherConn(c network.Conn) {
	if r.gate.serves(c.RemotePeer()) && !r.gate.hasSlot(c) && !c.IsClosed() && r.addReader(c, true) != nil {
		r.gate.updateExchange(c, func(v *exchangeState) { v.referred = true })
	}
}

// freeSlots frees the slots of new members and of closed connections. A reader's subscriptions outlast a connection,
// so its other connections count as subscribed, even if they are too new for addFurtherConn.
func (r *Replica) freeSlots() {
	r.readers.Remove(func(s *readers.Slot) bool { return r.gate.Admits(s.Conn.RemotePeer()) })
	closed := r.readers.Remove(func(s *readers.Slot) bool { return s.Conn.IsClosed() })
	if !r.gate.fansOut.Load() {
		return // pubsub has erased the subscriptions
	}
	for _, gone := range closed {
		for _, c := range r.bare.Network().ConnsToPeer(gone.RemotePeer()) {
			r.addSubscriber(c)
		}
	}
}

// addSubscriber makes a plain subscriber a reader. A peer that requests the access list must use the feed stream
// instead, because it may be a member of which this node has not heard yet.
func (r *Replica) addSubscriber(c network.Conn) {
	if !c.IsClosed() && r.gate.exchange(c).requests == 0 && !r.gate.Admits(c.RemotePeer()) {
		r.addReader(c, false)
	}
}

// topicPolicy implements topicgate.Policy.
type topicPolicy struct{ *Gate }

func (g topicPolicy) TakesPart(c network.Conn, topic string) bool {
	network, _, _ := strings.Cut(strings.TrimPrefix(topic, namePrefix), "/")
	_, gated := g.networks.Load(network)
	return !gated || g.Admits(c.RemotePeer()) && g.mayCarry(c, "")
}

// serverOf returns the replica that serves a gossipsub topic to readers, or nil.
func (g topicPolicy) serverOf(gossip string) *Replica {
	r, name := g.server(), path.Base(path.Dir(gossip))
	if r == nil || gossip != GossipTopic(r.cfg.Network, name) || !r.serves(name) {
		return nil
	}
	return r
}

func (g topicPolicy) Reads(p peer.ID, topic string) bool {
	return g.serves(p) && g.serverOf(topic) != nil
}

func (g topicPolicy) Subscribed(c network.Conn, topic string) {
	if r := g.serverOf(topic); r != nil {
		r.addSubscriber(c)
	}
}

func (g topicPolicy) Forwards(rumor []byte) bool {
	r := g.server()
	if r == nil || public.RumorDiscloses(rumor) {
		return false
	}
	if !r.readers.AllowRumor(len(rumor)) {
		r.counters.one(CountReaders, "rumor_dropped")
		return false
	}
	r.counters.add(CountReaderBytes, "out", uint64(len(rumor)))
	return true
}

func (g topicPolicy) Throttles(p peer.ID) bool { return g.ownsHost.Load() && !g.Admits(p) }

func (g topicPolicy) Pause(p peer.ID, d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	g.admitsInTime(ctx, p, func() bool { return false }) // a grant ends it, and so does the end of the replica
}
