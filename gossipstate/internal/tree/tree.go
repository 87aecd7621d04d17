// Package tree decides along which links the changes of a busy topic are pushed. It is pure, and packages replica and sim drive it.
//
// Each owner is the root of its own spanning tree, as in Plumtree (Leitão, Pereira, Rodrigues 2007: Epidemic Broadcast Trees). Its
// first change is flooded. Every node keeps the link that delivered it first as its parent for that owner, and prunes the others, so
// the tree consists of the fastest paths and no root is elected. Nodes also announce new versions on links outside the tree. A node
// whose parent does not deliver an announced version in time grafts the link that announced it.
//
// There is no queue of messages. A link records from which version each owner is unsent, and a frame is built from the state when
// the link can take it. A slow peer therefore gets fewer and larger updates, and delays no other link.
//
// All state is soft: a lost frame costs a duplicate or a graft, and anti-entropy repairs what is left.
package tree

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// Fanout is the number of links to which an owner's changes go until they are pruned. It equals the most neighbours that a node has
	// by default.
	Fanout = 8
	// MaxChildren is the most links to which a node pushes one owner's changes, including those that were grafted.
	MaxChildren = 2 * Fanout

	// floodEvery is how many updates of an owner share one flood. Grafts make paths longer, and a flood finds the fastest ones again.
	floodEvery = 256
	// pruneTakes is how long a pruned link may still deliver updates, which must not make it the parent (guess).
	pruneTakes = time.Second
	// routeIdle is how long the route of an owner without changes is kept (guess).
	routeIdle = 10 * time.Minute
	// activeFor is how long after its last change an owner counts as active (guess).
	activeFor = 5 * time.Second
	// peersFor is how long a result of Node.Peers is used.
	peersFor = 250 * time.Millisecond
)

// Node is what a Tree reads of its node, on one topic. The functions have no side effects.
type Node struct {
	Topic string
	Load  *load.Meter
	// Peers returns the connected members that hold the topic and take pushes, the preferred ones first.
	Peers func() []wire.ID
	// Held returns the version of the node's copy of owner, or 0.
	Held func(owner wire.ID) wire.Version
	// Update returns the changes of owner after a version, or false if there are none for that peer. See Delta.
	Update func(owner wire.ID, after wire.Version, peer wire.ID) (wire.Update, bool)
	// Writable reports whether a frame for peer would be taken now.
	Writable func(peer wire.ID) bool
}

// route is this node's place in the tree of one owner.
type route struct {
	owner    wire.ID
	parent   *link // nil for this node's own route, and until a link has delivered a new version
	children []*link

	generation wire.Generation
	pushed     wire.Version // the newest version that was pushed to this node
	offered    wire.Version // the version up to which changes have been passed on
	repairing  bool         // a gap has caused a graft, and the copy has not changed since
	forwarded  int          // updates so far
	changed    time.Time
	prunedAt   time.Time
}

// Tree holds the routes and links of one node on one topic. It is not safe for concurrent use. After any call, and at the time that
// Next returns, the driver must call Frames.
type Tree struct {
	node    Node
	links   []*link // in the order of Node.Peers
	linksAt time.Time
	routes  map[wire.ShortID]*route
	repair

	changed  time.Time // of any route
	pending  bool      // Frames has work to do now
	next     time.Time
	lastLate *link // the link of the latest acknowledgement, if that was later than fullAfter
}

// New returns a tree without routes. It costs nothing until a change is pushed.
func New(node Node) *Tree { return &Tree{node: node, routes: map[wire.ShortID]*route{}} }

// Active reports whether changes have been pushed in the last second, so that fingerprints are expected to differ.
func (t *Tree) Active(now time.Time) bool { return now.Sub(t.changed) < time.Second }

// HasLinks reports whether there is a peer to push to.
func (t *Tree) HasLinks(now time.Time) bool {
	t.updateLinks(now)
	return len(t.links) > 0
}

// Offer pushes an owner's changes after a version, up to the digest d, with this node as the root.
func (t *Tree) Offer(d *wire.Digest, after wire.Version, now time.Time) {
	t.updateLinks(now)
	if r := t.route(d, now); r != nil {
		r.offered = after
		t.forward(r, d.Version, nil, now)
	}
}

// Receive processes a frame from peer, after the driver has tried to apply its updates.
func (t *Tree) Receive(peer wire.ID, f *wire.PushFrame, now time.Time) {
	if t.link(peer) == nil {
		t.linksAt = time.Time{} // it may have just connected
	}
	t.updateLinks(now)
	l := t.link(peer)
	if l == nil {
		return
	}
	t.pending, l.heard = true, now
	if f.Ask != 0 {
		l.owed = f.Ask
	}
	t.acknowledged(l, f.Ack, now)
	for i := range f.Updates {
		t.takeUpdate(l, &f.Updates[i], now)
	}
	for _, owner := range f.Prunes {
		if r := t.routes[owner]; r != nil {
			r.children = without(r.children, l)
			l.cancel(r)
		}
	}
	for _, g := range f.Grafts {
		t.takeGraft(l, g)
	}
	for _, have := range f.Haves {
		t.takeHave(l, have, now)
	}
}

func (t *Tree) takeUpdate(l *link, u *wire.Update, now time.Time) {
	d := &u.Digest
	r := t.route(d, now)
	if r == nil || d.Generation < r.generation {
		return
	}
	held := t.node.Held(r.owner)
	if d.Version > r.pushed && (r.parent == nil || now.Sub(r.prunedAt) > pruneTakes) { // l is the fastest
		r.setParent(l, now)
	}
	if r.parent != nil && r.parent != l {
		r.prune(l, now)
	}
	r.pushed = max(r.pushed, d.Version)
	switch {
	case held >= d.Version:
		r.offered = max(r.offered, u.Previous) // earlier changes came by another path, which reaches the children too
		t.forward(r, held, l, now)
	case r.parent == l && len(u.Entries) > 0 && !r.repairing: // an announcement is pulled instead
		r.repairing = true
		l.graft(r.owner.Short())
	}
}

// takeGraft sends l what it lacks, and makes it a child if there is space.
func (t *Tree) takeGraft(l *link, g wire.PushVersion) {
	r := t.routes[g.Owner]
	if r == nil || r.owner == l.peer {
		return
	}
	if len(r.children) < MaxChildren && !slices.Contains(r.children, l) {
		r.children = append(r.children, l)
	}
	if g.Version < r.offered {
		l.mark(r, g.Version)
	}
}

// Repaired passes on the changes that a sync, a pull or a rumor has applied, if a push of them could not be applied before.
func (t *Tree) Repaired(old, d *wire.Digest, now time.Time) {
	r := t.routes[d.Owner.Short()]
	if r != nil && r.generation == d.Generation && old.Version < r.pushed {
		r.offered = max(r.offered, old.Version)
		t.forward(r, d.Version, nil, now)
	}
}

// forward marks the changes up to version as unsent on the links to all children, except the one that delivered them.
func (t *Tree) forward(r *route, version wire.Version, from *link, now time.Time) {
	if version <= r.offered {
		return
	}
	if r.forwarded++; r.forwarded%floodEvery == 0 {
		for _, l := range t.links {
			r.offerTo(l)
		}
	}
	for _, l := range r.children {
		if l != from && l != r.parent {
			l.mark(r, r.offered)
		}
	}
	r.offered, r.repairing = version, false
	r.changed, t.changed, t.pending = now, now, true
	t.willAnnounce(r, now)
}

// route returns the route of the owner of d, and creates it if necessary. It returns nil if there is no space for it.
func (t *Tree) route(d *wire.Digest, now time.Time) *route {
	r := t.routes[d.Owner.Short()]
	if r == nil && len(t.routes) < wire.MaxOwners {
		r = &route{owner: d.Owner, changed: now}
		for _, l := range t.links {
			r.offerTo(l)
		}
		t.routes[d.Owner.Short()] = r
	}
	if r == nil || r.owner != d.Owner {
		return nil
	}
	if d.Generation > r.generation { // its versions may be lower
		r.generation, r.pushed, r.offered = d.Generation, 0, 0
	}
	return r
}

// offerTo makes l a child until it prunes the route, unless the route has Fanout children.
func (r *route) offerTo(l *link) {
	if len(r.children) < Fanout && l.peer != r.owner && !slices.Contains(r.children, l) {
		r.children = append(r.children, l)
	}
}

func (r *route) setParent(l *link, now time.Time) {
	if r.parent != nil && r.parent != l {
		r.prune(r.parent, now)
	}
	r.parent = l
}

func (r *route) prune(l *link, now time.Time) {
	l.prune(r.owner.Short())
	r.prunedAt = now
}

func (t *Tree) link(peer wire.ID) *link {
	if i := slices.IndexFunc(t.links, func(l *link) bool { return l.peer == peer }); i >= 0 {
		return t.links[i]
	}
	return nil
}

// updateLinks follows Node.Peers. Only a tree that is in use calls it.
func (t *Tree) updateLinks(now time.Time) {
	if now.Sub(t.linksAt) < peersFor {
		return
	}
	t.linksAt = now
	var links []*link
	for _, peer := range t.node.Peers() {
		l := t.link(peer)
		if l == nil {
			l = &link{peer: peer}
			for _, r := range t.routes {
				r.offerTo(l)
			}
		}
		links = append(links, l)
	}
	links, t.links = t.links, links
	for _, l := range links {
		if !slices.Contains(t.links, l) {
			t.remove(l, now)
		}
	}
}

// Lost reports that the connection or a stream to peer has ended, so that frames may have been lost.
func (t *Tree) Lost(peer wire.ID, now time.Time) {
	if l := t.link(peer); l != nil {
		t.links = without(t.links, l)
		t.remove(l, now)
	}
}

func (t *Tree) remove(l *link, now time.Time) {
	for _, r := range t.routes {
		r.children = without(r.children, l)
	}
	t.missing = slices.DeleteFunc(t.missing, func(m missing) bool { return m.from == l })
	t.abandon(l, now)
}

// Maintain drops the routes of owners that have not changed for a long time. Call it about once a minute.
func (t *Tree) Maintain(now time.Time) {
	maps.DeleteFunc(t.routes, func(_ wire.ShortID, r *route) bool { return now.Sub(r.changed) > routeIdle })
}

func without[T comparable](all []T, one T) []T {
	return slices.DeleteFunc(all, func(other T) bool { return other == one })
}
