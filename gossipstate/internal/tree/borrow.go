// This file lets an owner without a tree send along that of another, and decides when it builds its own.

package tree

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// borrowMessages is how many messages an owner sends before it builds a tree. A flood costs about as much as they do.
	borrowMessages = 8
	// bypassMessages is for how many messages after its trial a graft may deliver first. It may be so much faster than the
	// borrowed tree that the duplicates arrive only at other nodes (guess).
	bypassMessages = 2 * trialMessages
	// floodGap is the least time between the floods that build trees on a topic. The prunes of one have arrived by then (guess).
	floodGap = 500 * time.Millisecond
)

// lenders holds the trees that were flooded last.
//
// A borrowed message changes no parent: prunes for messages from several directions would cut the tree apart. Only its
// owner's messages repair a tree, so one that fails its borrowers is replaced instead.
type lenders struct {
	newest, previous *route
	floodedAt        time.Time
	bypassed         bool // the latest borrowed message since then has arrived first from outside its tree
}

func (ls *lenders) flooded(r *route, now time.Time) {
	*ls = lenders{newest: r, previous: ls.newest, floodedAt: now}
}

// built reports whether a tree of the owner has reached this node. r may be nil.
func (r *route) built() bool { return r != nil && r.pushes > 0 }

// attached reports whether this node is still connected to the root of that tree, as far as it knows.
func (r *route) attached() bool { return r.built() && (r.own || len(r.parents) > 0) }

// includes reports whether l is an edge of the owner's tree. r may be nil.
func (r *route) includes(l *link) bool {
	return r.built() && (slices.Contains(r.parents, l) || slices.Contains(r.children, l))
}

// Via returns the owner whose tree the next message of this node should borrow, or 0 to use or build its own.
func (t *Tree) Via(self wire.ID, now time.Time) wire.ShortID {
	own := t.routes[self.Short()]
	if own.built() {
		return 0
	}
	lender := t.lender(now)
	if lender == nil {
		return 0
	}
	writesOften := own != nil && own.borrowed >= borrowMessages
	if (writesOften || t.bypassed) && t.mayFlood(now) {
		return 0
	}
	return lender.owner.Short()
}

// mayFlood reports whether the network has capacity for building another tree.
func (t *Tree) mayFlood(now time.Time) bool {
	return now.Sub(t.floodedAt) >= floodGap && t.node.Load.Lag(now) == 0 && t.Queueing(now) == 0
}

// lender returns the best tree to borrow, or nil.
func (t *Tree) lender(now time.Time) *route {
	candidates := []*route{t.nearestWriter(), t.newest, t.previous}
	candidates = slices.DeleteFunc(candidates, func(r *route) bool {
		return !r.attached() || now.Sub(r.changed) > routeIdle/2 // other nodes must not drop it first
	})
	for _, r := range candidates {
		if pruned := r != t.newest || now.Sub(t.floodedAt) >= floodGap; pruned {
			return r
		}
	}
	if len(candidates) > 0 {
		return t.newest
	}
	return nil
}

// nearestWriter returns the tree of the nearest preferred peer that has just used it, or nil.
func (t *Tree) nearestWriter() (nearest *route) {
	var least time.Duration
	for _, l := range t.floodLinks() {
		r := t.routes[l.peer.Short()]
		roundTrip, measured := l.flow.RoundTrip()
		if !measured || !r.attached() || len(r.messages) == 0 {
			continue
		}
		if nearest == nil || roundTrip < least {
			nearest, least = r, roundTrip
		}
	}
	return nearest
}

// borrowedFirst records that l has delivered a new message of r, which borrows the tree of via.
func (t *Tree) borrowedFirst(l *link, r *route, via wire.ShortID) {
	outside := !t.routes[via].includes(l)
	if outside {
		if r.bypass == nil {
			r.graftsUntil = r.borrowed + trialMessages
		}
		r.bypass = l
		if r.borrowed > r.graftsUntil+bypassMessages {
			r.endGraft(l)
		}
	}
	if l.peer != r.owner { // its backup copies do not wait for the tree
		t.bypassed = outside
	}
}

// redundantBorrowed ends a graft after l has delivered a redundant message of owner, which borrows the tree of via.
func (t *Tree) redundantBorrowed(l *link, owner, via wire.ShortID, now time.Time) {
	r, inTree := t.routes[owner], t.routes[via].includes(l)
	switch {
	case !t.node.Busy(now): // it is probably a backup copy
	case r == nil && !inTree:
		l.prune(owner)
	case r == nil, r.borrowed <= r.graftsUntil:
	case r.attached(): // the owner has built a tree since, whose messages decide on the links
	case !inTree:
		r.endGraft(l)
	case r.bypass != nil: // it is faster than the tree, and so never delivers a duplicate itself
		r.endGraft(r.bypass)
	}
}

func (r *route) endGraft(l *link) {
	if r.bypass == l {
		r.bypass = nil
	}
	l.prune(r.owner.Short())
}

// borrowedLinks returns the links for a message that borrows the tree of via. Any peer can invent that value, so an
// unknown one selects another tree and not a flood.
func (t *Tree) borrowedLinks(via wire.ShortID, now time.Time) []*link {
	r := t.routes[via]
	if !r.built() {
		r = t.lender(now)
	}
	switch {
	case r == nil:
		return t.floodLinks()
	case !r.attached():
		return slices.Concat(t.floodLinks(), r.children)
	}
	return slices.Concat(r.parents, r.children)
}
