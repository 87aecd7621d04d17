package sim

// This file holds the further checks of a history with only ordinary faults. The highest version wins, and the version of a key
// never starts again. The one exception is a late write: a node has dropped a tombstone before that write reached it.

import (
	"cmp"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	lowerVersionWins violationKind = "lower-version-wins"
	versionRestarts  violationKind = "version-restarts"
	versionJumps     violationKind = "version-jumps"
	notOrdinary      violationKind = "excused-under-ordinary-faults"
)

// droppedTombstone is a tombstone that a node has given up.
type droppedTombstone struct {
	gossipstate.Record
	held writeSet // the writes of the key that the node had by then
}

// compareVersions is the merge order of two writes.
func compareVersions(a, b *write) int {
	return cmp.Or(cmp.Compare(a.clock, b.clock), a.node.id.Compare(b.node.id), cmp.Compare(a.at, b.at))
}

// ownKey names a node's own entry.
type ownKey struct {
	node *node
	key  string
}

// noteDroppedTombstones examines a change that p has signed.
func (c *checker) noteDroppedTombstones(p *process, pending *gossipstate.Pending) {
	for _, key := range pending.Removed() {
		if r, known := c.lastSigned[ownKey{p.node, key}]; known && !isFreed(r) {
			c.note(key, "  n%d drops %s", p.node.index, c.describeRecord(r))
			c.dropped[key] = append(c.dropped[key], droppedTombstone{r, c.memory[p.node][key].held})
		}
	}
	for _, e := range pending.Changed() {
		if c.writes[e.Key] != nil {
			c.lastSigned[ownKey{p.node, e.Key}] = gossipstate.Record{Owner: p.node.id, Entry: &e}
		}
	}
}

// noteForgottenTombstones records the tombstones that p has dropped with a forgotten owner, after their time to live.
func (c *checker) noteForgottenTombstones(p *process) {
	for _, w := range c.allWrites() {
		held, ended := c.memory[p.node][w.key].held, w.expires // an expired value is a tombstone too
		if w.isDelete() {
			ended = w.at
		}
		if !held[w] || ended == 0 || c.s.Now()-ended <= historyTombstoneTTL {
			continue
		}
		if left := mainStateOf(p).Get(w.key); left.Entry == nil || isFreed(left) || ranksBelow(left, w) {
			tombstone := gossipstate.Record{Owner: w.node.id, Entry: &gossipstate.Entry{Clock: w.clock, Tombstone: true}}
			c.dropped[w.key] = append(c.dropped[w.key], droppedTombstone{tombstone, held})
		}
	}
}

// isLate reports whether a node that lacked v has dropped a tombstone that ranks at least as high as the write higher.
func (c *checker) isLate(v, higher *write) bool {
	return slices.ContainsFunc(c.dropped[v.key], func(d droppedTombstone) bool {
		return !ranksBelow(d.Record, higher) && !d.held[v]
	})
}

// excuseLateWrite reports whether v may show in place of higher.
func (c *checker) excuseLateWrite(v, higher *write) bool {
	late := c.isLate(v, higher)
	if late {
		c.noteExcuse(v, deleteForgotten)
	}
	return late
}

// checkCreated checks that a write which creates a key has a higher version than all that its node has seen of that key.
func (c *checker) checkCreated(w *write, seen reading) {
	for _, earlier := range c.writes[w.key] {
		if earlier != w && seen.held[earlier] && earlier.clock >= w.clock {
			c.fail(versionRestarts, w.key, "%s follows %s", w, earlier)
		}
	}
}

// checkVersionSteps checks that only shared keys raise the versions of shared keys.
func (c *checker) checkVersionSteps(p *process, pending *gossipstate.Pending) {
	for _, e := range pending.Changed() {
		if c.writes[e.Key] != nil && e.Clock > c.topVersion+1 {
			c.fail(versionJumps, e.Key, "n%d writes version %d, but no shared key has had more than %d", p.node.index, e.Clock, c.topVersion)
		}
		if gossipstate.Shared(mainTopicName, e.Key) {
			c.topVersion = max(c.topVersion, e.Clock)
		}
	}
}

// checkHighestShown checks that n, which now shows v, has not had a write with a higher version.
func (c *checker) checkHighestShown(n *node, v *write, was reading) {
	for _, w := range c.writes[v.key] {
		if was.held[w] && compareVersions(w, v) > 0 && !c.excuseLateWrite(v, w) {
			c.fail(lowerVersionWins, v.key, "n%d shows %s after it had %s", n.index, v, w)
		}
	}
}

// checkHighestSettled checks that the nodes have agreed on the write with the highest version. final is nil for an absent key.
func (c *checker) checkHighestSettled(key string, final *write) {
	highest := slices.MaxFunc(c.writes[key], compareVersions)
	hasEnded := highest.isDelete() || c.hasExpired(highest)
	switch {
	case final == highest:
	case hasEnded && final == nil:
	case hasEnded && c.excuseLateWrite(final, highest):
	default:
		c.fail(lowerVersionWins, key, "in the end the nodes show %s instead of %s", final, highest)
	}
}
