package sim

// This file decides what the exception "hidden revert" covers: a write of a reverted node, if that node has dropped the evidence
// with its tombstones before the merge. In package gossipstate, TestDroppedTombstonesMakeTwoHistoriesEqual shows that no rule
// can do better.

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// branch is what a node has dropped since its snapshot or its revert.
type branch struct {
	node    *node
	floor   wire.Version
	dropped map[string]bool // the keys of the tombstones
	merged  bool            // nothing is added after the merge
}

// fork is one revert.
type fork struct {
	saved, before writeSet // the writes that had been made at the snapshot, and at the revert
	lost, resumed *branch
}

func (c *checker) writesSoFar() writeSet {
	all := writeSet{}
	for _, w := range c.allWrites() {
		all[w] = true
	}
	return all
}

func (c *checker) newBranch(n *node) *branch {
	b := &branch{node: n, dropped: map[string]bool{}}
	c.branches = append(c.branches, b)
	return b
}

func (c *checker) noteFork(n *node, from savedMachine) {
	lost := &branch{node: n, floor: from.since.floor, dropped: maps.Clone(from.since.dropped)}
	c.forks = append(c.forks, fork{from.writes, c.writesSoFar(), lost, c.newBranch(n)})
}

// extendBranches examines a change that n has signed.
func (c *checker) extendBranches(n *node, pending *gossipstate.Pending) {
	for _, key := range pending.Removed() {
		for _, v := range c.writes[key] {
			v.tombstoneDropped = v.tombstoneDropped || v.node == n
		}
	}
	for _, b := range c.branches {
		if b.node != n || b.merged {
			continue
		}
		for _, key := range pending.Removed() {
			b.dropped[key], b.floor = true, max(b.floor, pending.Digest().Floor)
		}
	}
}

func (c *checker) endBranches(n *node) {
	for _, f := range c.forks {
		if f.resumed.node == n {
			f.resumed.merged = true
		}
	}
}

// revertHidesDelete reports whether v is in a snapshot of its author, and a branch has since dropped a tombstone of its key.
// The author cannot tell v from a write of the other branch.
func (c *checker) revertHidesDelete(v *write) bool {
	return slices.ContainsFunc(c.forks, func(f fork) bool {
		return f.lost.node == v.node && f.saved[v] && (f.lost.dropped[v.key] || f.resumed.dropped[v.key])
	})
}

// revertHidesLoss reports whether v was lost with a revert, and the floor of its author has passed its version before the merge.
// No node can tell that from a delete which it has missed.
func (c *checker) revertHidesLoss(v *write) bool {
	return slices.ContainsFunc(c.forks, func(f fork) bool {
		return f.lost.node == v.node && !f.saved[v] && f.before[v] && f.resumed.floor > v.version
	})
}

// lostBranchHides reports whether v was made after a revert, at a version that the floor of the lost state has passed.
func (c *checker) lostBranchHides(v *write) bool {
	return slices.ContainsFunc(c.forks, func(f fork) bool {
		return f.lost.node == v.node && !f.before[v] && f.lost.floor > v.version
	})
}

// noteUnsettled marks the writes of p's node that it cannot tell from those made after a revert, if p starts on an old disk.
func (c *checker) noteUnsettled(p *process) {
	isRestored := c.restored[p.node]
	if delete(c.restored, p.node); !isRestored || p.Topic(mainTopicName) == nil {
		return
	}
	own, _ := mainStateOf(p).Item(p.node.id)
	settled := p.Life.Ancestry(mainTopicName).Settled
	for _, v := range c.valuesBy(p.node) {
		v.unsettled = v.unsettled || settled < v.version && v.version <= own.Version
	}
}
