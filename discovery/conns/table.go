// This file holds the table of reasons. It has no clock and no lock.

package conns

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// table records why each peer is connected. It has an entry only for a peer that is held, being dialled or connected.
type table struct {
	owned bool // the host has no other use than p2pnode
	peers map[peer.ID]*entry
}

type entry struct {
	holds []Reason // one for each claim
	dials []Reason // one for each running dial
	conns []conn
}

// conn describes an open connection.
type conn struct {
	id       string
	outbound bool
	relayed  bool
	origin   Reason // set by the table when it first sees the connection
}

func newTable() *table { return &table{peers: map[peer.ID]*entry{}} }

// get returns a copy of the entry of p, which is empty if there is none.
func (t *table) get(p peer.ID) entry {
	if e := t.peers[p]; e != nil {
		return *e
	}
	return entry{}
}

func (t *table) change(p peer.ID, f func(*entry)) {
	e := t.peers[p]
	if e == nil {
		e = &entry{}
		t.peers[p] = e
	}
	f(e)
	if len(e.holds)+len(e.dials)+len(e.conns) == 0 {
		delete(t.peers, p)
	}
}

func removeOne(reasons []Reason, r Reason) []Reason {
	i := slices.Index(reasons, r)
	return slices.Delete(reasons, i, i+1)
}

// held returns the reasons for which p is held.
func (t *table) held(p peer.ID) Reason { return union(t.get(p).holds) }

func (t *table) hold(p peer.ID, why Reason) {
	t.change(p, func(e *entry) { e.holds = append(e.holds, why) })
}

// release undoes one call of hold.
func (t *table) release(p peer.ID, why Reason) {
	t.change(p, func(e *entry) { e.holds = removeOne(e.holds, why) })
}

// beginDial records a dial. The caller must have passed the open connections to update, so that none of them counts as its result.
func (t *table) beginDial(p peer.ID, why Reason) {
	t.change(p, func(e *entry) { e.dials = append(e.dials, why) })
}

// endDial undoes one call of beginDial. The caller must have passed the result of the dial to update.
func (t *table) endDial(p peer.ID, why Reason) {
	t.change(p, func(e *entry) { e.dials = removeOne(e.dials, why) })
}

// update replaces the connections of p by open, and decides on the origin of the new ones.
func (t *table) update(p peer.ID, open []conn) {
	t.change(p, func(e *entry) {
		e.conns = slices.DeleteFunc(e.conns, func(known conn) bool { return indexOf(open, known.id) < 0 })
		for _, c := range open {
			if indexOf(e.conns, c.id) < 0 {
				c.origin = e.originOf(c)
				e.conns = append(e.conns, c)
			}
		}
	})
}

func indexOf(conns []conn, id string) int {
	return slices.IndexFunc(conns, func(c conn) bool { return c.id == id })
}

// originOf returns the origin of a new connection.
func (e *entry) originOf(c conn) Reason {
	var relayed Reason
	for _, earlier := range e.conns {
		if earlier.relayed {
			relayed |= earlier.origin
		}
	}
	dialled := union(e.dials)
	switch {
	case !c.relayed && relayed != 0: // a hole punch, whose direction says nothing about who wanted the connection
		return relayed
	case !c.outbound:
		return Inbound
	case dialled != 0:
		return dialled
	}
	return Other
}

// origin returns why a connection of p was opened, or no reason if it is not open.
func (t *table) origin(p peer.ID, id string) Reason {
	conns := t.get(p).conns
	if i := indexOf(conns, id); i >= 0 {
		return conns[i].origin
	}
	return 0
}

// origins returns why the connections of p were opened.
func (t *table) origins(p peer.ID) (all Reason) {
	for _, c := range t.get(p).conns {
		all |= c.origin
	}
	return all
}

// isOwn reports whether only the components of p2pnode have asked for the connections with this origin.
func isOwn(origin Reason) bool { return origin != 0 && !origin.Has(Inbound|Other) }

// mayClose reports whether a connection of p may be closed at all.
func (t *table) mayClose(p peer.ID, id string) bool { return t.owned || isOwn(t.origin(p, id)) }

// isUnused reports whether a connection of p was opened for reasons that have ended.
func (t *table) isUnused(p peer.ID, id string) bool {
	return t.held(p) == 0 && isOwn(t.origin(p, id))
}
