// This file holds the per-peer state, and the view of the node that the components decide on.

package policy

import (
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Key names one owner's copy on one topic.
type Key struct {
	Topic string
	Owner wire.ID
}

// Peer is the scheduling state of one connected peer. Make one with NewPeer.
type Peer struct {
	Owner      wire.ID
	TakesSyncs bool // it supports the sync protocol of this network
	TakesBeats bool // it supports the beat protocol; followers do not
	Shortcut   bool // the connection was chosen for its round trip

	SyncAt      time.Time              // when the next sync is due; zero if none is scheduled
	SyncBackoff time.Duration          // delay of the next sync, after syncs that repaired nothing
	Syncing     bool                   // a sync that this node started is running
	comparing   int                    // running sessions that this node started to compare topics, scheduled or not
	Serving     int                    // running sessions that the peer started, except poll streams
	pollStreams int                    // open poll streams of the peer; they stay open under load, and must not keep syncs from starting
	Sent        map[Key]wire.Digest    // what the running syncs have sent; see ShouldSend
	Offered     map[string][]wire.Item // by topic: the copies that this node has requested in the peer's latest sync
	syncLimit   *rate.Limiter          // limits the sessions that the peer starts

	Stream       *BeatStream   // nil unless the peer is a neighbour
	BeatsAt      time.Time     // earliest time to open a beat stream
	probeLimit   *rate.Limiter // limits its probes that cause a dial
	beatsBackoff time.Duration // delay after the last attempt to open one
	lostAt       time.Time     // when its last beat stream ended, unless this node dropped it
	reserved     time.Time     // a slot is reserved for it until then, because this node dropped its inbound stream
}

// NewPeer returns the state of a peer that has just connected.
func NewPeer(owner wire.ID) *Peer {
	return &Peer{Owner: owner, syncLimit: rate.NewLimiter(SyncRate, SyncBurst), probeLimit: rate.NewLimiter(ProbeRate, ProbeBurst)}
}

// AllowProbe reports whether a probe from p may cause a dial now, and counts it if so.
func (p *Peer) AllowProbe(now time.Time) bool { return p.probeLimit.AllowN(now, 1) }

// Peers is a set of peers, sorted by owner. The zero value is empty.
type Peers []*Peer

func (ps Peers) search(owner wire.ID) (int, bool) {
	return slices.BinarySearchFunc(ps, owner, func(p *Peer, id wire.ID) int { return p.Owner.Compare(id) })
}

// Add inserts p, replacing any peer with the same owner.
func (ps *Peers) Add(p *Peer) {
	if i, found := ps.search(p.Owner); found {
		(*ps)[i] = p
	} else {
		*ps = slices.Insert(*ps, i, p)
	}
}

// Remove deletes the peer of owner, if there is one.
func (ps *Peers) Remove(owner wire.ID) {
	if i, found := ps.search(owner); found {
		*ps = slices.Delete(*ps, i, i+1)
	}
}

// Get returns the peer of owner, or nil.
func (ps Peers) Get(owner wire.ID) *Peer {
	if i, found := ps.search(owner); found {
		return ps[i]
	}
	return nil
}

// Random returns a random peer that takes syncs and satisfies ok, or nil if there is none. A nil ok accepts every peer.
func (ps Peers) Random(rng *rand.Rand, ok func(*Peer) bool) *Peer {
	var found []*Peer
	for _, p := range ps {
		if p.TakesSyncs && (ok == nil || ok(p)) {
			found = append(found, p)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[rng.IntN(len(found))]
}

// Neighbours counts the peers that have a beat stream and satisfy ok. A nil ok accepts every neighbour.
func (ps Peers) Neighbours(ok func(*Peer) bool) (n int) {
	for _, p := range ps {
		if p.Stream != nil && (ok == nil || ok(p)) {
			n++
		}
	}
	return n
}

// ForPushes returns the owners of the peers that satisfy ok: the neighbours, then the proven ones, and then the
// others. Each group begins after self, so that nodes prefer different peers.
func (ps Peers) ForPushes(self wire.ID, proven func(wire.ID) bool, ok func(*Peer) bool) []wire.ID {
	var neighbours, established, others []wire.ID
	first, _ := ps.search(self)
	for _, p := range slices.Concat(ps[first:], ps[:first]) {
		switch {
		case !ok(p):
		case p.Stream != nil:
			neighbours = append(neighbours, p.Owner)
		case proven(p.Owner):
			established = append(established, p.Owner)
		default:
			others = append(others, p.Owner)
		}
	}
	return slices.Concat(neighbours, established, others)
}

// View is what a decision needs to know about the node. Components do not keep it.
type View struct {
	Now   time.Time
	Peers Peers
	// Lived returns for how long an owner has been seen alive.
	Lived func(wire.ID) time.Duration
	// Established reports whether an owner has priority over new owners.
	Established func(wire.ID) bool
	// Dead reports whether an owner has been declared dead. If it is nil, none has.
	Dead func(wire.ID) bool
	// Lacks reports whether a member is known not to hold a topic. If it is nil, none is.
	Lacks func(Key) bool
	// Arriving reports whether a slow transfer is bringing a copy. If it is nil, none is.
	Arriving func(Key) bool
	// CatchingUp is set while a series of slow transfers is bringing all that the node lacks, and Downloading during each.
	CatchingUp, Downloading bool
	// Starvation is load.Meter.Starvation.
	Starvation time.Duration
}

func (v View) isLiving(p *Peer) bool { return v.Dead == nil || !v.Dead(p.Owner) }

// share returns how much of limit is available on behalf of owner: all of it for an established owner, half for a new one.
func (v View) share(owner wire.ID, limit int) int {
	return Share(v.Established(owner), limit)
}
