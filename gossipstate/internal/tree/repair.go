// This file announces versions on links outside the tree, and replaces a parent that does not deliver them.

package tree

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// AnnounceEvery is the least time between two announcements of a node. Each goes to one link, in turn.
	AnnounceEvery = 80 * time.Millisecond
	// announceSlack is how long an announcement waits for a frame or a change to wake the node. Waking costs more than sending.
	announceSlack = AnnounceEvery * 3 / 4
	// announcements is how many announcements list a version. A node misses all that its peers send with a probability of about e^-3.
	announcements = 3
	// GraftAfter is how long an idle node waits for its parent to deliver an announced version (guess).
	GraftAfter = 60 * time.Millisecond
	// graftDelays is how many times the delay of the announcing link and of the CPU is added to that. If all paths are slow, another
	// parent is no faster.
	graftDelays = 8
)

// repair is the state of announcements in both directions.
type repair struct {
	recent     []recent
	announceAt time.Time
	turn       int
	missing    []missing // at most one for each owner
}

// recent is a route whose newest version has yet to be announced.
type recent struct {
	route *route
	left  int
}

// missing is a version that a link has announced, and that this node lacked then.
type missing struct {
	wire.PushVersion
	from       *link
	since, due time.Time
}

func (t *Tree) willAnnounce(r *route, now time.Time) {
	if len(t.recent) == 0 {
		t.announceAt = now.Add(AnnounceEvery - announceSlack)
	}
	if i := slices.IndexFunc(t.recent, func(c recent) bool { return c.route == r }); i >= 0 {
		t.recent[i].left = announcements
	} else if len(t.recent) < wire.MaxFrameItems {
		t.recent = append(t.recent, recent{r, announcements})
	}
}

// announce lists the recent versions for the next link that is not in their trees, if that is due.
func (t *Tree) announce(now time.Time) {
	if len(t.recent) == 0 || now.Before(t.announceAt) {
		return
	}
	t.announceAt = now.Add(AnnounceEvery)
	for range t.links {
		t.turn = (t.turn + 1) % len(t.links)
		if l := t.links[t.turn]; !l.overdue(now) && t.listRecent(l) {
			break
		}
	}
	for i := range t.recent {
		t.recent[i].left--
	}
	t.recent = slices.DeleteFunc(t.recent, func(c recent) bool { return c.left == 0 })
}

// listRecent sets the announcement of l, and reports whether it lists anything.
func (t *Tree) listRecent(l *link) bool {
	l.haves = nil
	for _, c := range t.recent {
		if r := c.route; r.owner != l.peer && r.parent != l && !slices.Contains(r.children, l) {
			l.haves = append(l.haves, wire.PushVersion{Owner: r.owner.Short(), Version: r.offered})
		}
	}
	return len(l.haves) > 0
}

func (t *Tree) lacks(v wire.PushVersion) bool {
	r := t.routes[v.Owner]
	return r == nil || v.Version > r.pushed && v.Version > t.node.Held(r.owner)
}

func (t *Tree) takeHave(l *link, have wire.PushVersion, now time.Time) {
	if !t.lacks(have) || len(t.missing) >= wire.MaxFrameItems {
		return
	}
	wait := GraftAfter + graftDelays*(l.queueing+t.node.Load.Lag(now))
	m := missing{PushVersion: have, from: l, since: now, due: now.Add(wait)}
	switch i := slices.IndexFunc(t.missing, func(m missing) bool { return m.Owner == have.Owner }); {
	case i < 0:
		t.missing = append(t.missing, m)
	case !t.lacks(t.missing[i].PushVersion):
		t.missing[i] = m
	}
}

// graftOverdue makes the link that announced a version the parent of its owner, if the version has not arrived in time.
func (t *Tree) graftOverdue(now time.Time) {
	t.missing = slices.DeleteFunc(t.missing, func(m missing) bool {
		if !t.lacks(m.PushVersion) {
			return true
		}
		if now.Before(m.due) {
			return false
		}
		if r := t.routes[m.Owner]; r != nil {
			old := r.parent
			r.setParent(m.from, now)
			if old != nil && old.heard.Before(m.since.Add(-GraftAfter)) { // it may be frozen
				t.abandon(old, now)
			}
		}
		m.from.graft(m.Owner)
		return true
	})
}

// abandon leaves all routes through l without a parent, and has the active ones flooded to this node again. The first link to deliver
// a new version becomes the parent, which may be l.
func (t *Tree) abandon(l *link, now time.Time) {
	for _, owner := range slices.Sorted(maps.Keys(t.routes)) {
		r := t.routes[owner]
		if r.parent != l {
			continue
		}
		r.parent, t.pending = nil, true
		if now.Sub(r.changed) > activeFor {
			continue
		}
		for _, other := range t.links[:min(len(t.links), Fanout)] {
			other.graft(owner)
		}
	}
}
