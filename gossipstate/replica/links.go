// This file tracks the connected peers and their sketches, and runs the syncs that policy.Syncs schedules.

package replica

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto/pb"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// link is the loop's state for one connected peer.
type link struct {
	admitsUs bool // the latest sync with the peer has succeeded
	tried    bool // a sync with the peer has failed or was complete

	*policy.Peer
	peer  peer.ID
	owner gossipstate.ID // see linkID
	salt  wire.Salt      // this node's half of the link key, fixed while the peer is connected
	beats *beatLink      // nil unless a beat stream is running

	synced        map[string]time.Time // when each topic was last synced completely
	digestStreams *rate.Limiter        // limits the streams that this node opens for digest queries
	forwards      *rate.Limiter        // limits the digest queries that this node forwards for the peer

	push pushLink

	key      reconcile.Key                     // zero until the peer's salt is known
	sketches map[*topicState]*reconcile.Sketch // created on first use

	// wasted counts the bytes of non-members' state that this node's syncs received from the peer, minus the bytes spent since then
	// on requesting owners by name.
	wasted int
}

// isOwner reports whether the peer has an Ed25519 key, without which it cannot be a member.
func (l *link) isOwner() bool { return l.peer == PeerOf(l.owner) }

// linkSet holds the links by peer ID.
type linkSet map[peer.ID]*link

// of returns the link that p belongs to, or nil if p is nil.
func (ls linkSet) of(p *policy.Peer) *link {
	if p == nil {
		return nil
	}
	if l := ls[PeerOf(p.Owner)]; l != nil {
		return l
	}
	for _, l := range ls { // the peer has no Ed25519 key
		if l.owner == p.Owner {
			return l
		}
	}
	return nil
}

// linkID returns the 32 bytes that stand for p in syncs: its owner ID or, if its key is not Ed25519, the SHA-256 of its peer ID. Such a
// peer can read and pass on state, but cannot own any. The only error is for an Ed25519 key that is not valid.
func linkID(p peer.ID) (gossipstate.ID, error) {
	owner, err := OwnerOf(p)
	if err == nil {
		return owner, nil
	}
	if key, _ := p.ExtractPublicKey(); p == "" || key != nil && key.Type() == pb.KeyType_Ed25519 {
		return gossipstate.ID{}, err
	}
	return sha256.Sum256([]byte(p)), nil
}

// view returns the input of the decisions in package policy.
func (t *loop) view(now time.Time) policy.View {
	return policy.View{Now: now, Peers: t.peers, Lived: t.live.Lived, Established: t.established}
}

// link returns the link of p and creates it if necessary. It returns nil for a peer whose key is not valid.
func (t *loop) link(p peer.ID) *link {
	l := t.links[p]
	if l == nil {
		owner, err := linkID(p)
		if err != nil {
			return nil
		}
		l = &link{Peer: policy.NewPeer(owner), peer: p, owner: owner}
		l.digestStreams, l.forwards = rate.NewLimiter(digestStreamRate, digestStreamBurst), rate.NewLimiter(forwardRate, forwardRate)
		rand.Read(l.salt[:])
		t.links[p] = l
		t.peers.Add(l.Peer)
	}
	return l
}

// randomLink returns a random link that takes syncs and satisfies ok, or nil.
func (t *loop) randomLink(ok func(*link) bool) *link {
	return t.links.of(t.peers.Random(t.rng, func(p *policy.Peer) bool { return ok(t.links.of(p)) }))
}

// subscribeHost subscribes to the host events that create and remove links.
func (r *Replica) subscribeHost() (event.Subscription, error) {
	sub, err := r.host.EventBus().Subscribe([]any{
		new(event.EvtPeerIdentificationCompleted), new(event.EvtPeerProtocolsUpdated), new(event.EvtPeerConnectednessChanged),
	}, eventbus.BufSize(1024), eventbus.Name("p2pnode/replica"))
	if err != nil {
		return nil, fmt.Errorf("subscribing to host events: %w", err)
	}
	return sub, nil
}

// followHost keeps the links consistent with the host's connections until ctx ends.
func (r *Replica) followHost(ctx context.Context, sub event.Subscription) {
	defer sub.Close()
	for _, p := range r.host.Network().Peers() {
		r.do(ctx, func(t *loop) { t.connected(p) })
	}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-sub.Out():
			switch e := e.(type) {
			case event.EvtPeerIdentificationCompleted:
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerProtocolsUpdated:
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerConnectednessChanged:
				if e.Connectedness == network.NotConnected {
					r.do(ctx, func(t *loop) { t.disconnected(e.Peer) })
				}
			}
		}
	}
}

// connected creates the link to a peer that supports the sync protocol and schedules a sync. A peer that has stopped supporting the
// protocol is no longer used.
func (t *loop) connected(p peer.ID) {
	isNode := t.r.speaks(p, t.r.beatProtocol())
	switch {
	case t.r.follows && isNode:
		t.rememberNode(p)
	case t.r.follows:
		t.contact.lost(t.links[p])
		t.foreign.note(t.r.host, p, t.r.cfg.Network, time.Now())
	}
	t.exchangeAsGuest(p, false)
	if !t.r.isConnected(p) || !t.r.gate.Admits(p) {
		return
	}
	if !t.r.speaks(p, t.r.syncProtocol()) {
		if l := t.links[p]; l != nil {
			l.TakesSyncs = false
		}
		return
	}
	l := t.link(p)
	if l == nil {
		return
	}
	l.TakesBeats = isNode && l.isOwner()
	l.push.supported = t.r.speaks(p, t.r.pushProtocol()) && l.isOwner()
	t.syncs.Connected(l.Peer, t.me.Published, time.Now())
}

// speaks reports whether p has announced a protocol.
func (r *Replica) speaks(p peer.ID, id protocol.ID) bool {
	supported, err := r.host.Peerstore().FirstSupportedProtocol(p, id)
	return err == nil && supported != ""
}

// disconnected removes the link of p, unless p is connected and admitted.
func (t *loop) disconnected(p peer.ID) {
	if t.r.isConnected(p) && t.r.gate.Admits(p) {
		return
	}
	if l := t.links[p]; l != nil {
		delete(t.links, p)
		t.contact.lost(l)
		t.peers.Remove(l.owner)
		l.dropSketches()
		t.pushesLost(l, time.Now())
		if l.beats != nil {
			t.engine.Lost(&l.beats.Stream, time.Now())
		}
	}
}

// dueSyncs starts the next sync, if one is due.
func (t *loop) dueSyncs(now time.Time) {
	if l := t.links.of(t.syncs.Due(t.view(now))); l != nil {
		t.tasks.spawn(func(ctx context.Context) { t.r.runSync(ctx, l) })
	}
}

// runSync runs one sync with l and reports its result to the loop.
func (r *Replica) runSync(ctx context.Context, l *link) {
	s, err := r.syncWith(ctx, l.peer)
	result := s.result(err)
	r.do(ctx, func(t *loop) {
		switch {
		case err != nil:
			r.counters.one(CountSync, syncFailure(err))
			r.log.Debug("sync failed", "peer", l.peer.ShortString(), "error", err)
		case result.Repaired > 0:
			r.counters.one(CountSync, "repaired")
		default:
			r.counters.one(CountSync, "equal")
		}
		// A node with a gate learns of a refusal in the access exchange. One without believes a refusal only until its first sync.
		if (err == nil || closedAsNonMember(err)) && (r.follows || r.gate == nil) {
			t.setRefused(err != nil && (r.follows || !t.syncs.Succeeded()))
		} else if err == nil && t.access.list.Member(r.self) && syncEndsRefusal(t.access.list, t.refusedBy, l.peer) {
			t.setRefused(false)
		}
		l.admitsUs = err == nil
		l.tried = l.tried || err != nil || !result.Truncated
		if err != nil {
			t.contact.lost(l)
		}
		if closedAsNonMember(err) {
			t.exchangeAsGuest(l.peer, true)
		}
		if s != nil {
			l.wasted += s.wasted
		}
		now := time.Now()
		if result.OK && !result.Truncated {
			l.noteSynced(s.ours, now)
			t.syncedFully(now)
			if t.syncs.CaughtUp().IsZero() {
				close(t.firstSync)
			}
		}
		if t.syncs.Done(t.view(now), l.Peer, result) {
			t.tasks.spawn(func(ctx context.Context) { r.runSync(ctx, l) })
		}
		t.dueSyncs(now)
	})
}

// age returns the time since owner's last proof of life, which is 0 for this node.
func (t *loop) age(owner gossipstate.ID) time.Duration {
	if owner == t.r.self {
		return 0
	}
	heard := t.live.Heard(owner)
	if heard.IsZero() {
		return t.assumedAge()
	}
	return max(0, time.Since(heard))
}

// assumedAge is the age used for an owner whose last proof of life is unknown. Such an owner is not forgotten at once, but sooner
// than one that was just heard from.
func (t *loop) assumedAge() time.Duration { return t.r.cfg.Liveness.ForgetAfter / 2 }

const (
	// sketchCells is how many 16-byte cells of a small topic are kept up to date for each link (guess). They decode about 300
	// differences. Larger topics get more, up to reconcile.MaxPrefix.
	sketchCells = 512
	// maxSketched is how many links may have sketches. Beyond that, an idle link loses them, and its next session rebuilds them in
	// time proportional to the number of owners. The value is a guess: it exceeds the number of neighbours, and each link costs
	// 0.3 MiB with 16,384 owners.
	maxSketched = 64
)

// errRekeyed reports that the link key changed during a session, which therefore cannot find any more differences.
var errRekeyed = errors.New("the link key changed during the session")

// refreshItem updates the item of owner, which must be held, in the reconciled set. That updates the fingerprints and sketches of
// all links.
func (tt *topicState) refreshItem(owner gossipstate.ID) {
	item, _ := tt.state.Item(owner)
	tt.items.Put(item)
}

// setKey derives the link key from both salts. The key does not change while both sides stay connected.
func (l *link) setKey(self gossipstate.ID, theirs wire.Salt) {
	if key := reconcile.LinkKey(self, l.salt, l.owner, theirs); l.key != key {
		l.dropSketches()
		l.key = key
	}
}

// sketch returns the sketch of a topic for l and creates it if necessary. l must have a key.
func (ls linkSet) sketch(l *link, tt *topicState) *reconcile.Sketch {
	if k := l.sketches[tt]; k != nil {
		return k
	}
	if l.sketches == nil {
		ls.evictSketches()
		l.sketches = map[*topicState]*reconcile.Sketch{}
	}
	k := tt.items.Link(l.key, max(sketchCells, 2*tt.items.Len()))
	l.sketches[tt] = k
	return k
}

// evictSketches drops the sketches of one idle link if maxSketched links have some.
func (ls linkSet) evictSketches() {
	sketched := 0
	var idle *link
	for _, l := range ls {
		if l.sketches == nil {
			continue
		}
		sketched++
		if l.beats == nil && !l.InSession() && (idle == nil || l.owner.Compare(idle.owner) < 0) {
			idle = l
		}
	}
	if sketched >= maxSketched && idle != nil {
		idle.dropSketches()
	}
}

// dropSketches stops updating the sketches of l and frees them.
func (l *link) dropSketches() {
	for tt, k := range l.sketches {
		tt.items.Unlink(k)
	}
	l.sketches = nil
}

// sketch returns the sketch of a topic for the session's link. It may only be used within the current command of the loop.
func (s *session) sketch(t *loop, topic string) (*reconcile.Sketch, error) {
	l := t.links[s.peer]
	if l == nil || l.key != s.key {
		return nil, errRekeyed
	}
	return t.links.sketch(l, t.topics[topic]), nil
}
