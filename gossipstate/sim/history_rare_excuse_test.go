package sim

// This file holds the exceptions of docs/guarantees.md that few histories need. The checker tries them only when a check would
// otherwise fail, and a stored history may use only the one that it names.

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	successorAway      exception = "only holder of the successor away"
	unsettledOnOldDisk exception = "unsettled on a restored disk"
	recoveryTie        exception = "tie in a recovery"
	hiddenRevert       exception = "hidden revert"
	onlyFollowerHadIt  exception = "only a follower had the delete and the value"
	lateWithoutAccess  exception = "late write of a removed node"
	outdatedRule       exception = "outdated write rule"
)

// excuseRareLoss reports whether p may lose v although no write has ended it.
func (c *checker) excuseRareLoss(p *process, v *write) bool {
	heard := c.holdersHeardBy(p)
	isAway := func(w *write) bool { return w.replaces[v] && !c.isStored(w, heard) }
	hiddenSuccessor := slices.IndexFunc(c.writes[v.key], func(w *write) bool { return w.replaces[v] && c.revertHidesLoss(w) })
	switch {
	case c.revertHidesLoss(v):
		c.allowLoss(v, c.useRare(hiddenRevert))
	case p.node != v.node && c.lostBranchHides(v): // until its author has merged the two
		c.noteExcuse(v, c.useRare(hiddenRevert))
	case hiddenSuccessor >= 0: // v was withdrawn for that write, and the key goes with it
		c.allowLoss(c.writes[v.key][hiddenSuccessor], c.useRare(hiddenRevert))
	case slices.ContainsFunc(c.writes[v.key], isAway):
		c.noteExcuse(v, c.useRare(successorAway))
	case c.hiddenByOutdatedRule(p, v):
		c.noteExcuse(v, c.useRare(outdatedRule))
	default:
		return false
	}
	return true
}

// excuseRareReturn reports whether p may show the value r again.
func (c *checker) excuseRareReturn(p *process, r gossipstate.Record, was reading) bool {
	v := c.valueOf(r)
	successors := slices.DeleteFunc(slices.Clone(c.writes[v.key]), func(w *write) bool { return !w.replaces[v] })
	isHidden := func(w *write) bool { return c.hiddenByOutdatedRule(p, w) }
	mustCount := func(w *write) bool { return !isHidden(w) && !lossAffects(w, v) }
	switch {
	case len(successors) == 0 && c.hadTie(v, was):
		c.noteExcuse(v, c.useRare(recoveryTie))
	case c.revertHidesDelete(v):
		c.allowReturn(v, c.useRare(hiddenRevert))
	case v.unsettled && v.tombstoneDropped:
		c.allowReturn(v, c.useRare(unsettledOnOldDisk))
	case slices.ContainsFunc(successors, isHidden) && !slices.ContainsFunc(successors, mustCount):
		c.noteExcuse(v, c.useRare(outdatedRule))
	case !c.isLate(v, v):
		return false
	case p.node.follows && len(successors) == 0:
		c.noteExcuse(v, c.useRare(onlyFollowerHadIt))
	case v.firstExcuse == noAccess && !was.held[v]:
		c.allowReturn(v, c.useRare(lateWithoutAccess))
	default:
		return false
	}
	return true
}

// hiddenByOutdatedRule reports whether p has a list that forbids w, and such a list was signed before w was made. Its author then
// did not know that list, or knew a later one. This excuses nothing once the network has settled.
func (c *checker) hiddenByOutdatedRule(p *process, w *write) bool {
	forbids := func(list *gossipstate.Access) bool {
		return list != nil && list.Member(w.node.id) && !permitsWrite(list, w.node, w.key)
	}
	return forbids(accessListOf(p)) && slices.ContainsFunc(c.signedLists[:w.listsBefore], forbids)
}

// hadTie reports whether a node has had another write to which the author of v gave the same clock, on a disk that lacked v or
// that v lacked. Readers order the two by time, until the author's merge prefers the one that its peers return.
func (c *checker) hadTie(v *write, was reading) bool {
	return slices.ContainsFunc(c.writes[v.key], func(w *write) bool {
		isTie := w != v && w.node == v.node && w.clock == v.clock && !v.replaces[w]
		return isTie && (was.held[w] || was.past[w])
	})
}

// useRare records that the history needs an exception, and returns it.
func (c *checker) useRare(reason exception) exception {
	if !slices.Contains(c.rare, reason) {
		c.rare = append(c.rare, reason)
	}
	return reason
}
