// Package model specifies when a node of a trusted network may stop showing a write. rules_test.go holds the rules, and
// explore_test.go checks them in every order of a bounded number of steps.
//
// Each step involves one node or two, so partitions, reboots and broken syncs are simply orders of steps. A node may
// drop any other owner's copy and fetch it again at any time, which stands for forgetting, evicting, retiring and
// readmitting. Expiry is a delete.
//
// These rules leave out revocation and quotas. revert_test.go has a model of its own for an owner that writes before it has
// recovered.
package model

import (
	"slices"
)

const (
	nodes     = 4 // the last is the newcomer
	keys      = 2
	maxWrites = 4
)

type (
	id      uint8  // of a write, from 1 in the order of time; 0 is none
	set     uint16 // of writes, or of nodes
	version = uint8
)

func (s set) has(w id) bool { return s&(1<<w) != 0 }
func (s *set) add(w id)     { *s |= 1 << w }
func (s *set) remove(w id)  { *s &^= 1 << w }

// tombstoneOf returns the tombstone that has the rank and the time of the value w.
func tombstoneOf(w id) id { return w + maxWrites }

func original(w id) id {
	if w > maxWrites {
		return w - maxWrites
	}
	return w
}

// newer reports whether a was written after b. If b beats it all the same, the two were concurrent, or the author
// of a knew only that b had been dropped. No node can tell which.
func newer(a, b id) bool { return original(a) > original(b) }

type write struct {
	key, author, clock uint8
	version            version // of the author's commit
	deletes            bool
	replaces           set // what its author had shown; only the checks read it
}

type entry struct {
	write     id
	version   version
	withdrawn bool
}

// signed is one owner's copy. Version 0 means that it is not held.
type signed struct {
	version, floor version
	entries        [keys]entry
}

type pin struct {
	write    id
	replaced bool // its owner has given it up; otherwise it waits for adoption
}

type node struct {
	copies    [nodes]signed
	pins      [keys]pin
	marks     [nodes]version // of the copies that this node, or a peer that it has reviewed, has dropped
	undecided set            // writes that do not count as received although a copy or a mark covers them
	extra     set            // writes that count as received although none does
	gaps      [nodes]version // the node is stale until a witness of each owner's version has reported
	reported  set            // the peers that have reported since the latest gap
	dropped   uint8          // a key that this node creates starts above this clock
	forbidden set            // the nodes that the write rule forbids; empty until this node has the rule
}

type network struct {
	nodes  [nodes]node
	writes [2*maxWrites + 1]write
	count  id
	size   uint8 // how many nodes have joined
	flaw   flaw
}

// flaw switches one rule off, to show that it is needed.
type flaw uint8

const (
	noRefusal flaw = iota + 1
	noGaps
	noUndecided
	noExtra
	noDispute
	noDroppedClock
	noStoredClock
	noBatchBeforeWrite
	noOutlasting
	noMarks
	noFallback
	noKeptTombstone
)

// ruleWriter is the first node to have the write rule, which permits it.
const ruleWriter = 2

func (n *node) permits(owner uint8) bool { return !n.forbidden.has(id(owner)) }

func (n *node) stale() bool { return n.gaps != [nodes]version{} }

func (n *node) upTo(owner uint8) version { return max(n.copies[owner].version, n.marks[owner]) }

func (n *node) witnesses(owner uint8, v version) bool {
	return n.gaps[owner] == 0 && n.upTo(owner) >= v
}

// holds reports whether a copy has w, even if a rule hides it.
func (n *node) holds(key uint8, w id) bool {
	return slices.ContainsFunc(n.copies[:], func(c signed) bool { return c.entries[key].write == w && !c.entries[key].withdrawn })
}

func (m *network) isValue(w id) bool { return w != 0 && !m.writes[w].deletes }

func (m *network) isOrphan(p pin) bool { return m.isValue(p.write) && !p.replaced }

// beats is the order of writes: the clock, then the author. A value beats the tombstone that stands for it.
func (m *network) beats(a, b id) bool {
	x, y := m.writes[a], m.writes[b]
	switch {
	case x.clock != y.clock:
		return x.clock > y.clock
	case x.author != y.author:
		return x.author > y.author
	}
	return newer(a, b) || (m.isValue(a) && b == tombstoneOf(a))
}

// best returns the highest write that n holds in a copy. A withdrawal ranks below every write.
func (m *network) best(n *node, key uint8, alsoHidden bool) (best id) {
	for owner := range m.size {
		e := n.copies[owner].entries[key]
		if !e.withdrawn && (alsoHidden || n.permits(owner)) && m.beats(e.write, best) {
			best = e.write
		}
	}
	return best
}

func (m *network) shown(n *node, key uint8) id {
	if p := n.pins[key]; p.write != 0 {
		return p.write
	}
	return m.best(n, key, false)
}

func (m *network) covers(n *node, w id) bool {
	return m.writes[w].version <= n.upTo(m.writes[w].author)
}

func (m *network) received(n *node, w id) bool {
	return n.extra.has(w) || (m.covers(n, w) && !n.undecided.has(w))
}

// change applies rule 1 to a change of n's copies: a shown write yields only to a later write, and is pinned otherwise.
// It reports whether it has pinned a value.
func (m *network) change(n *node, byOwner bool, apply func()) (pinned bool) {
	before := *n
	apply()
	for key := range uint8(keys) {
		was, winner := m.shown(&before, key), m.best(n, key, false)
		switch {
		case was == winner, m.beats(winner, was):
			n.pins[key] = pin{}
		case n.pins[key].write != 0:
		case m.isValue(was):
			n.pins[key], pinned = pin{was, byOwner}, true
		case m.hidesOlder(n, was) || !byOwner:
			n.pins[key] = pin{write: was}
		}
		m.noteGone(n, was)
	}
	m.noteShown(n)
	return pinned
}

// noteGone raises the node's dropped clock if it shows neither w nor a later write.
func (m *network) noteGone(n *node, w id) {
	if m.beats(w, m.shown(n, m.writes[w].key)) {
		n.dropped = max(n.dropped, m.writes[w].clock)
	}
}

// hidesOlder reports whether n would show an older value without w: now, under other rules, or once a still older
// tombstone is dropped.
func (m *network) hidesOlder(n *node, w id) bool {
	key := m.writes[w].key
	best := m.best(n, key, false)
	return slices.ContainsFunc(n.copies[:], func(c signed) bool {
		e := c.entries[key]
		staysHidden := m.beats(best, e.write) && !newer(e.write, best)
		return !e.withdrawn && m.isValue(e.write) && !newer(e.write, w) && !staysHidden
	})
}

func (m *network) noteShown(n *node) {
	for key := range uint8(keys) {
		w := m.shown(n, key)
		for earlier := id(1); earlier <= original(w); earlier++ {
			if m.writes[earlier].key == key && !m.beats(earlier, w) {
				n.undecided.remove(earlier)
			}
		}
		if !m.covers(n, w) && m.flaw != noExtra {
			n.extra.add(w)
		}
	}
}

func (m *network) sign(self, key uint8, e entry) {
	own := &m.nodes[self].copies[self]
	own.version++
	e.version = own.version
	own.entries[key] = e
}

// put writes or deletes a key. Its clock is one above those that the node has under the key: in memory, in its store, or as
// an undecided write. A created key also starts above the dropped clock.
func (m *network) put(self, key uint8, deletes bool, replaces set, stored *node) bool {
	n := &m.nodes[self]
	if !n.permits(self) || (deletes && !m.isValue(m.shown(n, key))) {
		return false
	}
	clock := m.writes[m.shown(n, key)].clock
	for _, c := range n.copies {
		clock = max(clock, m.writes[c.entries[key].write].clock)
	}
	if m.flaw != noStoredClock {
		clock = max(clock, m.writes[m.shown(stored, key)].clock)
	}
	for w := id(1); w <= m.count; w++ {
		if n.undecided.has(w) && m.writes[w].key == key {
			clock = max(clock, m.writes[w].clock)
		}
	}
	if !m.isValue(m.shown(n, key)) && m.flaw != noDroppedClock {
		clock = max(clock, n.dropped)
	}
	m.count++
	m.writes[m.count] = write{key, self, clock + 1, n.copies[self].version + 1, deletes, replaces}
	m.writes[tombstoneOf(m.count)] = m.writes[m.count]
	m.writes[tombstoneOf(m.count)].deletes = true
	m.change(n, true, func() { m.sign(self, key, entry{write: m.count}) })
	return true
}

// withdraw frees the space of a value that a later write has replaced.
func (m *network) withdraw(self, key uint8) bool {
	n := &m.nodes[self]
	e := n.copies[self].entries[key]
	if e.withdrawn || !m.isValue(e.write) || !m.beats(m.shown(n, key), e.write) {
		return false
	}
	m.sign(self, key, entry{write: e.write, withdrawn: true})
	return true
}

// collect applies rule 2: a tombstone that hides nothing may be dropped at any time, even if nodes are away.
func (m *network) collect(self, key uint8) bool {
	n := &m.nodes[self]
	if p := n.pins[key]; m.writes[p.write].deletes && !m.hidesOlder(n, p.write) {
		n.pins[key] = pin{}
		m.noteGone(n, p.write)
		return true
	}
	own := &n.copies[self]
	e := own.entries[key]
	if !e.withdrawn && !m.writes[e.write].deletes {
		return false
	}
	for owner, c := range n.copies {
		switch other := c.entries[key]; {
		case e.withdrawn, other.withdrawn, !m.isValue(other.write):
		case m.beats(e.write, other.write):
			return false
		case !n.permits(uint8(owner)) && m.flaw != noKeptTombstone:
			return false // see precedesHidden
		}
	}
	own.version++
	own.floor, own.entries[key] = max(own.floor, e.version), entry{}
	m.noteGone(n, e.write)
	return true
}

// adopt signs a copy of what the node shows. It is safe at any time, because peers refuse an obsolete one.
func (m *network) adopt(self, key uint8) bool {
	n := &m.nodes[self]
	w, own := m.shown(n, key), n.copies[self].entries[key]
	if w == 0 || n.pins[key].replaced || !n.permits(self) || (own.write == w && !own.withdrawn) {
		return false
	}
	m.change(n, true, func() { m.sign(self, key, entry{write: w}) })
	return true
}

// drop removes a copy, and keeps only a mark of its version.
func (m *network) drop(self, owner uint8) bool {
	n := &m.nodes[self]
	if self == owner || n.copies[owner].version == 0 {
		return false
	}
	if m.flaw != noMarks {
		n.marks[owner] = n.upTo(owner)
	}
	for key, e := range n.copies[owner].entries {
		shown := m.shown(n, uint8(key))
		undecided := newer(e.write, shown) || m.beats(e.write, shown)
		if undecided && !e.withdrawn && m.flaw != noUndecided {
			n.undecided.add(e.write)
		}
	}
	m.change(n, false, func() { n.copies[owner] = signed{} })
	return true
}

// obsolete applies rule 3: a write that a node has received, and that could come to be shown again, has been replaced.
func (m *network) obsolete(n *node, e entry) bool {
	key := m.writes[e.write].key
	shown := m.shown(n, key)
	switch {
	case e.withdrawn, m.flaw == noRefusal, n.holds(key, e.write), m.precedesHidden(n, e.write):
		return false
	case m.isValue(e.write) && newer(e.write, shown) && m.flaw != noOutlasting:
		// It would show once the older write has gone.
	case !m.beats(e.write, shown):
		return false
	case m.isValue(e.write):
	case !m.isValue(shown), !newer(shown, e.write):
		return false
	}
	return m.received(n, e.write)
}

// precedesHidden reports whether w may have been replaced only by a value that the write rule hides, which replaces nothing.
// The node cannot tell whether a delete came in between, so the tombstone of such a delete must stay.
func (m *network) precedesHidden(n *node, w id) bool {
	written := m.writes[w]
	shown := m.shown(n, written.key)
	for owner := range m.size {
		switch next := n.copies[owner].entries[written.key]; {
		case n.permits(owner), next.withdrawn, !m.isValue(next.write), m.writes[next.write].clock <= written.clock:
		case owner == written.author && written.version > n.marks[owner]:
			return true
		case m.isValue(shown) && newer(w, shown) && m.flaw != noFallback:
			return true // the node shows a still older value
		}
	}
	return false
}

// disputed reports whether e, in owner's copy, would replace a newer write although that write's author knows e to be obsolete.
// A real node takes the copy, and pins the newer write while it asks.
func (m *network) disputed(self, owner uint8, e entry) bool {
	shown := m.shown(&m.nodes[self], m.writes[e.write].key)
	if m.flaw == noDispute || !newer(shown, e.write) || !m.beats(e.write, shown) {
		return false
	}
	author := m.writes[shown].author
	return author != owner && m.obsolete(&m.nodes[author], e)
}

// fetch transfers one copy. A copy with an obsolete write is refused.
func (m *network) fetch(self, peer, owner uint8) bool {
	n, next := &m.nodes[self], m.nodes[peer].copies[owner]
	if next.version <= n.copies[owner].version {
		return false
	}
	for _, e := range next.entries {
		if m.obsolete(n, e) || m.disputed(self, owner, e) {
			return false
		}
	}
	m.apply(n, owner, next)
	return true
}

// apply replaces a copy. By rule 4 the node is stale if the owner may have given up a value whose successor it lacks.
func (m *network) apply(n *node, owner uint8, next signed) {
	before := *n
	gap := m.change(n, true, func() { n.copies[owner] = next })
	gap = gap || next.floor > before.copies[owner].version
	for key, e := range next.entries {
		if e.withdrawn && e != before.copies[owner].entries[key] && !m.beats(m.shown(n, uint8(key)), e.write) {
			gap = true
		}
	}
	if gap && m.flaw != noGaps {
		n.gaps[owner], n.reported = max(n.gaps[owner], next.version), 0
	}
}

func (n *node) inheritGaps(peer *node) {
	for owner, v := range peer.gaps {
		if v > n.gaps[owner] && !n.witnesses(uint8(owner), v) {
			n.gaps[owner], n.reported = v, 0
		}
	}
}

// object tells a peer that one of its copies has an obsolete write. The peer withdraws it, or drops another owner's copy.
func (m *network) object(self, peer, owner, key uint8) bool {
	n, p := &m.nodes[self], &m.nodes[peer]
	e := p.copies[owner].entries[key]
	if p.copies[owner].version <= n.copies[owner].version || !m.obsolete(n, e) {
		return false
	}
	for signer, c := range n.copies {
		held := c.entries[key]
		isSuccessor := !held.withdrawn && m.isValue(held.write) && m.beats(held.write, e.write)
		if isSuccessor && p.copies[signer].version < held.version {
			return false // an objection follows a sync, in which the peer gets that value
		}
	}
	p.inheritGaps(n)
	if owner == peer {
		m.change(p, true, func() { m.sign(peer, key, entry{write: e.write, withdrawn: true}) })
	} else {
		m.drop(peer, owner)
	}
	switch {
	case p.pins[key].write != e.write:
	case m.isValue(e.write):
		p.pins[key].replaced = true
	default:
		m.unpin(p, key) // a tombstone that still hides an older value waits for adoption
	}
	return true
}

// holdsAll reports whether n has every entry of peer's copies, or the tombstone that has ended it since.
func (m *network) holdsAll(n, peer *node) bool {
	for owner, theirs := range peer.copies {
		ours := n.copies[owner]
		if theirs.version != 0 && (ours.version < theirs.version || ours.floor > theirs.version) {
			return false
		}
	}
	return true
}

// review takes a peer's report, once the node holds all that the peer does.
func (m *network) review(self, from uint8) bool {
	n, peer := &m.nodes[self], &m.nodes[from]
	if self == from || n.forbidden != peer.forbidden || !m.holdsAll(n, peer) {
		return false
	}
	for _, p := range peer.pins {
		if m.isOrphan(p) && peer.permits(from) {
			return false // it may be a successor, and has yet to be adopted
		}
	}
	before := *n
	n.dropped = max(n.dropped, peer.dropped)
	m.closeGaps(n, from)
	m.inheritMarks(n, peer)
	for key, p := range n.pins {
		if p.write != 0 && !n.stale() && m.isEnded(n, peer, p) {
			m.unpin(n, uint8(key))
		}
	}
	m.noteShown(n)
	return *n != before
}

// unpin ends a pin without a successor. A tombstone takes its place for as long as it hides an older value.
func (m *network) unpin(n *node, key uint8) {
	switch was := n.pins[key].write; {
	case !m.hidesOlder(n, was):
		n.pins[key] = pin{}
		m.noteGone(n, was)
	case m.isValue(was):
		n.pins[key] = pin{write: tombstoneOf(was)}
	}
}

func (m *network) closeGaps(n *node, from uint8) {
	peer := &m.nodes[from]
	n.inheritGaps(peer)
	n.reported.add(id(from))
	missing := 0
	for owner := range m.size {
		if peer.witnesses(owner, n.gaps[owner]) {
			n.gaps[owner] = 0
		}
		if !n.reported.has(id(owner)) {
			missing++
		}
	}
	if onlySelf := missing == 1; onlySelf || !n.stale() {
		n.gaps, n.reported = [nodes]version{}, 0
	}
}

func (m *network) inheritMarks(n, peer *node) {
	for w := id(1); w <= m.count; w++ {
		p := peer.pins[m.writes[w].key]
		if (peer.undecided.has(w) || (m.isOrphan(p) && p.write == w)) && !m.received(n, w) {
			n.undecided.add(w)
		}
	}
	for owner := range m.size {
		n.marks[owner] = max(n.marks[owner], peer.marks[owner])
	}
}

// isEnded reports whether a peer's report shows that the successor of p was deleted.
func (m *network) isEnded(n, peer *node, p pin) bool {
	key := m.writes[p.write].key
	switch hidden := m.best(n, key, true); {
	case m.isValue(hidden) && !m.beats(p.write, hidden):
		return false // a rule hides the write or its successor
	case m.isOrphan(peer.pins[key]) && !m.beats(p.write, peer.pins[key].write):
		return false
	case p.replaced:
		return true
	}
	return m.received(peer, p.write) && !peer.stale() && !m.isValue(peer.pins[key].write)
}

func (m *network) learnRule(self uint8, forbidden set) bool {
	n := &m.nodes[self]
	if n.forbidden == forbidden {
		return false
	}
	m.change(n, false, func() { n.forbidden = forbidden })
	return true
}

// giveUp ends a pin if no permitted writer has adopted its value, or the successor that the rule hides.
func (m *network) giveUp(self, key uint8) bool {
	n := &m.nodes[self]
	switch p := n.pins[key]; {
	case !m.isValue(p.write), n.stale(), !m.writersHadTurn(self, key):
		return false
	case p.replaced && m.beats(m.best(n, key, true), p.write):
		m.unpin(n, key)
	case !p.replaced && !n.permits(self):
		n.pins[key] = pin{}
		n.undecided.add(p.write)
		n.extra.remove(p.write)
	default:
		return false
	}
	return true
}

// writersHadTurn reports whether the other permitted writers have the rule, and the node holds all that they will adopt.
func (m *network) writersHadTurn(self, key uint8) bool {
	n := &m.nodes[self]
	for i := range m.size {
		switch writer := &m.nodes[i]; {
		case i == self, !n.permits(i):
		case n.forbidden == 0, writer.forbidden == 0, !m.holdsAll(n, writer), m.isOrphan(writer.pins[key]):
			return false
		}
	}
	return true
}

// restore starts a node from an older disk. It gets its own copy back from its peers.
func (m *network) restore(self uint8, disk node) {
	n := &m.nodes[self]
	own := n.copies[self]
	*n = disk
	m.apply(n, self, own)
}

// lacksEntry reports whether a node's last batch lacks an entry that another owner has under key.
func (m *network) lacksEntry(self, key uint8, batch *node) bool {
	for owner, c := range m.nodes[self].copies {
		if e := c.entries[key]; owner != int(self) && e.write != 0 && e != batch.copies[owner].entries[key] {
			return true
		}
	}
	return false
}

// crash starts a node from its last batch, and its own copy, which is always stored.
func (m *network) crash(self uint8, batch node) {
	n := &m.nodes[self]
	own := n.copies[self]
	*n = batch
	m.change(n, true, func() { n.copies[self] = own })
}
