package gossipstate

import (
	"math"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides when an owner drops its tombstones. The floor of a digest removes every tombstone at or below it, so a
// tombstone that is still needed must either stop the floor or be signed again at a version above it.

// maxTombstones is how many tombstones that hide nothing an owner keeps before it drops the oldest early. An owner with more
// than wire.MaxEntries live entries keeps a quarter of their number, because a replica behind its floor needs all of them again.
const maxTombstones = wire.MaxEntries / 4

// raiseFloor drops tombstones from the pending state, oldest first, and raises its floor past them.
func (s *State) raiseFloor(p *Pending, forgetBefore uint64) {
	switch {
	case s.merged.guard == nil, forgetBefore == ForgetAll:
		s.collect(p, forgetBefore, 0)
	case exceeds(&p.next.tree, p.limit) == nil:
		if len(p.changed) == 0 {
			p.next.needed = 0 // count again, as CanForget does
		}
		s.collect(p, forgetBefore, 0)
	default:
		for rank := 1; rank <= topRank && exceeds(&p.next.tree, p.limit) != nil; rank++ {
			p.next.needed = 0
			s.collect(p, forgetBefore, rank)
		}
	}
}

// collect is raiseFloor for the tombstones up to the given Guard.TombstoneRank.
func (s *State) collect(p *Pending, forgetBefore uint64, rank int) {
	d := &p.next.digest
	c := collector{
		state: s, self: d.Owner, forgetBefore: forgetBefore, rank: rank,
		quota: p.quota, limit: p.limit, lastKept: p.next.needed, signing: d.Version,
	}
	for {
		oldest := c.next(&p.next.tree)
		if len(oldest) == 0 {
			p.next.needed = c.lastKept
			return
		}
		if oldest[0].Version == d.Version && slices.ContainsFunc(oldest, c.needed) {
			if d.Version == math.MaxUint64 {
				return
			}
			d.Version++ // the needed ones must stay above the floor
		}
		d.Floor = max(d.Floor, oldest[0].Version)
		for _, e := range oldest {
			if !c.needed(e) {
				p.remove(e)
				p.dropped.raise(s.merged.droppedWith(s.cfg.Domain.Topic, e))
				continue
			}
			p.put(s.carried(p, *e), s.hasher)
		}
	}
}

// carried returns the tombstone e at the version of p. Under a Guard it names its source, so that a node which has seen it
// dropped still recognizes it.
func (s *State) carried(p *Pending, e Entry) Entry {
	d := &p.next.digest
	w, fits := origin.Of(d.Owner, &e), p.next.tree.bytes+origin.MaxSourceSize <= p.quota.Bytes
	if s.merged.guard != nil && fits && !w.Copy {
		e.Ext = w.WithSource(origin.HistoryOf(d).SourceOf(&e))
	}
	e.Version = d.Version
	return e
}

// CanForget reports whether Prepare, with the same forgetBefore, would drop tombstones of owner.
func (s *State) CanForget(owner ID, forgetBefore uint64) bool {
	held := s.owners[owner]
	if held == nil {
		return false
	}
	limits := s.cfg.Domain.Limits()
	c := collector{
		state: s, self: owner, forgetBefore: forgetBefore,
		quota: limits, limit: limits, lastKept: held.needed, signing: held.digest.Version + 1,
	}
	if s.merged.guard != nil {
		c.lastKept = 0 // ranks fall with time
	}
	return len(c.next(&held.tree)) > 0
}

// collector chooses the tombstones that the floor of one change passes.
type collector struct {
	state        *State
	self         ID
	forgetBefore uint64      // unix ms
	rank         int         // tombstones above this Guard.TombstoneRank are needed
	kept         int         // tombstones that are needed; counted when the first of them is in the way
	lastKept     int         // the result of the latest such count, in this change or an earlier one
	quota, limit wire.Limits // as in Pending
	signing      Version     // of the change
	oldest       *Entry      // a tombstone of the version that the floor would pass next
}

// next returns the tombstones of the oldest version, sorted by key, if the floor is to pass them.
func (c *collector) next(t *tree) []*Entry {
	version, some := t.oldestTombstone()
	if !some {
		return nil
	}
	t.top.anyTombstoneTo(version, func(e *Entry) bool {
		c.oldest = e
		return true
	})
	young := func(e *Entry) bool { return e.Written >= c.forgetBefore && c.forgetBefore != ForgetAll }
	if !c.crowded(t) && t.top.anyTombstoneTo(version, young) {
		return nil
	}
	if t.top.anyTombstoneTo(version, c.needed) && !c.worthCarrying(t) {
		return nil
	}
	oldest := t.tombstonesTo(version)
	slices.SortFunc(oldest, (*Entry).Compare)
	return oldest
}

// crowded reports whether t must drop tombstones whatever their age.
func (c *collector) crowded(t *tree) bool {
	spare, guarded := t.tombstones-c.kept, c.state.merged.guard != nil
	switch {
	case spare <= 0:
		return false
	case guarded && c.forgetBefore == ForgetAll:
		return true
	case exceeds(t, c.limit) != nil, t.entries > c.quota.Entries && t.entries-spare <= c.quota.Entries:
		return true
	case c.rank == topRank: // free only a little, but enough that the next changes need not count again
		return t.entries > c.quota.Entries-c.quota.Entries/16
	case c.kept == 0 && (guarded || t.tombstones > wire.MaxEntries): // too many to count at every write
		spare -= c.lastKept
	}
	allowed := max(maxTombstones, (t.entries-t.tombstones)/4)
	if guarded { // the needed ones are signed again each time that the floor passes them
		allowed = min(max(allowed, c.lastKept/4), c.quota.Entries/4)
	}
	if guard := c.state.merged.guard; guard != nil {
		if c.oldest.Version >= c.signing {
			return false // peers get the deletes of this change
		}
		allowed = guard.TombstoneLimit(c.oldest, allowed)
	}
	return spare > allowed
}

// worthCarrying reports whether the floor must rise although needed tombstones are in its way. Age alone is no reason: signing them
// again costs traffic.
func (c *collector) worthCarrying(t *tree) bool {
	if c.kept == 0 && c.crowded(t) {
		for _, e := range t.tombstonesTo(noTombstone - 1) {
			if c.needed(e) {
				c.kept++
			}
		}
		c.lastKept = c.kept
	}
	return c.crowded(t)
}

// needed reports whether dropping tombstone e could bring back a value or a grant. Any value that the write rules hide counts too.
// The rules may change. And while a value is hidden, readers accept an earlier one again, even if it was deleted.
func (c *collector) needed(e *Entry) bool {
	s := c.state
	if s.revokes(c.self, e) {
		return true
	}
	if g := s.merged.guard; g != nil && g.TombstoneRank(e) > c.rank {
		return true
	}
	if c.forgetBefore == ForgetAll {
		return false
	}
	isOtherValue := func(r Record) bool { return r.Owner != c.self && r.Live() }
	if slices.ContainsFunc(s.Hidden(e.Key), isOtherValue) {
		return true
	}
	return slices.ContainsFunc(s.Writers(e.Key), func(r Record) bool {
		return isOtherValue(r) && (Record{c.self, e}).beats(r)
	})
}

// Tombstones returns owner's tombstones, in no particular order. It takes time in proportion to their number.
func (s *State) Tombstones(owner ID) (all []Record) {
	if c := s.owners[owner]; c != nil {
		for _, e := range c.tree.tombstonesTo(noTombstone - 1) {
			all = append(all, Record{owner, e})
		}
	}
	return all
}
