package sim

// This file decides which writes the exceptions of docs/guarantees.md cover, and counts them.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// exception names a row of the table of exceptions.
type exception string

const (
	// These let a write be lost.
	onlyCopyLost      exception = "only copy lost"
	authorRevoked     exception = "revoked"
	noAccess          exception = "no access"
	noPermittedWriter exception = "no permitted writer"
	// This lets a follower go back.
	onlyHolderAway exception = "only holder away"
	// These let a write return.
	deleteForgotten  exception = "delete forgotten"
	authorReadmitted exception = "revoked and readmitted"
)

// allWrites returns the writes by key, and then by age.
func (c *checker) allWrites() (all []*write) {
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		all = append(all, c.writes[key]...)
	}
	return all
}

func (c *checker) allowLoss(w *write, reason exception) {
	if !w.mayBeLost {
		w.mayBeLost = true
		c.noteExcuse(w, reason)
	}
}

func (c *checker) allowReturn(w *write, reason exception) {
	if !c.forgotten[w] {
		c.forgotten[w] = true
		c.noteExcuse(w, reason)
	}
}

func (c *checker) noteExcuse(w *write, reason exception) {
	c.note(w.key, "  %s: %s", reason, w)
	if c.strict && reason != deleteForgotten {
		c.fail(notOrdinary, w.key, "%s needs the exception %q", w, reason)
	}
	if w.firstExcuse == "" {
		w.firstExcuse = reason
	}
}

// isStored reports whether w, or a write that replaces it, has reached the disk of one of nodes.
func (c *checker) isStored(w *write, nodes []*node) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool {
		r := c.disk[n][w.key]
		return r.value == w || r.past[w] || r.received[w]
	})
}

// excuseLostDisk excuses the writes that none of the remaining holders has, after a disk has left the network.
func (f *fleet) excuseLostDisk(remaining []*node) {
	for _, w := range f.allWrites() {
		if !f.isStored(w, remaining) {
			f.allowLoss(w, onlyCopyLost)
		}
	}
	f.excuseUnadoptable(remaining)
}

// excuseUnadoptable excuses the writes under a rule that none of its writers has. The commands refuse such a change.
func (f *fleet) excuseUnadoptable(holders []*node) {
	if f.list == nil || f.list.Writers() == nil {
		return
	}
	for _, w := range f.allWrites() {
		if strings.HasPrefix(w.key, ruledPrefix) && !f.isStored(w, f.writersOf(w.key, holders)) {
			f.allowLoss(w, noPermittedWriter)
		}
	}
}

func (f *fleet) writersOf(key string, among []*node) []*node {
	return slices.DeleteFunc(slices.Clone(among), func(n *node) bool { return !permitsWrite(f.list, n, key) })
}

// isStranded reports whether the holders may disagree on key, because a write stays only on the nodes that had it.
func (f *fleet) isStranded(key string) bool {
	holders := f.holders()
	if !strings.HasPrefix(key, ruledPrefix) {
		return false
	}
	if !slices.ContainsFunc(f.readers(), func(n *node) bool { return slices.Contains(keysAtRiskOn(n.proc), key) }) {
		return false
	}
	if len(f.writersOf(key, holders)) == 0 {
		return true
	}
	return slices.ContainsFunc(f.writes[key], func(w *write) bool {
		if !w.mayBeLost {
			return false
		}
		if f.hasLostWriter(key) {
			return true // only a pinned tombstone may be left of w
		}
		// Otherwise a revoked or expired value is no reason to disagree: all holders must treat it alike.
		stillRevoked := w.firstExcuse == authorRevoked && !f.forgotten[w]
		return !stillRevoked && !f.hasExpired(w) && f.isStored(w, f.readers())
	})
}

// hasLostWriter reports whether a destroyed machine may still write key. Until it is retired, no node can tell it from one that
// has adopted a write behind a partition.
func (f *fleet) hasLostWriter(key string) bool {
	return slices.ContainsFunc(f.writersOf(key, f.s.nodes), func(n *node) bool {
		return f.isMember(n) && !slices.Contains(f.machines, n)
	})
}

func (f *fleet) excuseWithoutAccess(made []*write) {
	for _, w := range made {
		if !f.isMember(w.node) || !permitsWrite(f.list, w.node, w.key) {
			w.revoked = !w.isDelete() && isRevoked(f.list, w.node.id) // holders end it like the author's earlier values
			f.allowLoss(w, noAccess)
		}
	}
}

func (c *checker) valuesBy(n *node) []*write {
	return slices.DeleteFunc(c.allWrites(), func(w *write) bool { return w.node != n || w.isDelete() })
}

func (c *checker) excuseRevoked(n *node) {
	for _, w := range c.valuesBy(n) {
		w.revoked = true
		c.allowLoss(w, authorRevoked)
	}
}

// excuseUnverified excuses w once the last member has dropped it as the unverified copy of a revoked keeper.
func (c *checker) excuseUnverified(w *write, list *gossipstate.Access) {
	w.unverified = true
	has := func(n *node) bool { return !n.follows && list.Member(n.id) && c.memory[n][w.key].received[w] }
	if !slices.ContainsFunc(c.s.nodes, has) {
		c.allowLoss(w, onlyCopyLost)
	}
}

// endsUnverifiedSuccessor reports whether r stands for such a dropped copy, on a node that shows its predecessor and has
// never had the write. That node cannot verify it either. The write must still be there after the network has settled.
func (c *checker) endsUnverifiedSuccessor(r gossipstate.Record, was reading) bool {
	if r.Entry == nil {
		return false
	}
	written, _ := origin.Written(r.Entry)
	return slices.ContainsFunc(c.writes[r.Entry.Key], func(w *write) bool {
		isEnded := w.unverified && w.node.id == r.Author() && w.written == written
		return isEnded && w != was.value && !was.received[w] && c.mayBeat(w, was.value)
	})
}

func (c *checker) excuseReadmitted(n *node) {
	for _, w := range c.valuesBy(n) {
		c.allowReturn(w, authorReadmitted)
	}
}

// holdersHeardBy returns the holders that p has heard within forget_after.
func (c *checker) holdersHeardBy(p *process) []*node {
	return slices.DeleteFunc(slices.Clone(c.s.nodes), func(n *node) bool { return n.follows || silenceOf(p, n) > day })
}

// excuseOnlyHolderAway reports whether a follower may go back from was to now, which may be nil. It cannot pass a write on,
// so it gives one up that no holder has which it has heard within forget_after.
func (c *checker) excuseOnlyHolderAway(p *process, was reading, now *write) bool {
	heard := c.holdersHeardBy(p)
	undone := slices.DeleteFunc(c.allWrites(), func(w *write) bool {
		return w != was.value && !(was.past[w] && w.replaces[now])
	})
	if len(undone) == 0 || slices.ContainsFunc(undone, func(w *write) bool { return c.isStored(w, heard) }) {
		return false
	}
	for _, w := range undone {
		c.noteExcuse(w, onlyHolderAway)
	}
	return true
}

// excuseForgottenDelete reports whether v has lost only to older writes, whose tombstones may have been dropped.
func (c *checker) excuseForgottenDelete(v *write, was reading) bool {
	lost := false
	for _, w := range c.writes[v.key] {
		switch older := w.at < v.at || w.written < v.written; {
		case w == v, !c.mayBeat(w, v):
		case older && c.strict:
			lost = lost || c.excuseLateWrite(v, w)
		case older:
			stamped := time.UnixMilli(int64(w.written)).Sub(epoch) // a tombstone ages from there
			lost = lost || isShortOfSpace(c.s) || c.s.Now()-min(w.at, stamped) > historyTombstoneTTL
		case was.past[w], w == was.value:
			return false
		}
	}
	if lost {
		c.noteExcuse(v, deleteForgotten)
	}
	return lost
}

// excuseCounts counts writes by the first exception that covered them, and the others under "".
type excuseCounts map[exception]int

func (c *checker) countExcuses() excuseCounts {
	counts := excuseCounts{}
	for _, w := range c.allWrites() {
		counts[w.firstExcuse]++
	}
	return counts
}

func (e excuseCounts) add(other excuseCounts) {
	for reason, count := range other {
		e[reason] += count
	}
}

func (e excuseCounts) String() string {
	total := 0
	for _, count := range e {
		total += count
	}
	percent := func(count int) float64 { return 100 * float64(count) / float64(max(total, 1)) }
	text := fmt.Sprintf("the checker excused %.1f %% of %d writes", percent(total-e[""]), total)
	for _, reason := range slices.Sorted(maps.Keys(e)) {
		if reason != "" {
			text += fmt.Sprintf("\n%5.1f %%  %s", percent(e[reason]), reason)
		}
	}
	return text
}
