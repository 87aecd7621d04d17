package lifetime

// This file runs each topic's keeper, and checks adopted copies when they arrive.

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// firstFetch is how long a node that is new to a topic may take to fetch all owners. Guess.
const firstFetch = 10 * time.Minute

// copyCheck holds the unverified copies of one topic, in a network with authorities.
type copyCheck struct {
	keeper.Unverified
	resumed      bool      // the store had state of other owners on the topic
	firstArrival time.Time // of another owner's state in this process
}

// noteCopies examines the adopted copies in a change of owner's state.
func (t *topic) noteCopies(owner wire.ID, change *gossipstate.Result, a Arrival) {
	if owner == t.cfg.Self {
		return
	}
	adopted, contested := false, false
	for _, e := range change.Changed {
		if w := origin.Of(owner, e); w.Copy {
			adopted = adopted || w.Author != owner
			contested = contested || t.state.GetOwned(t.cfg.Self, e.Key).Entry != nil
		}
	}
	if contested { // on older releases the copy may hide a later write of this node
		t.keeper.Hurry()
	}
	if adopted && t.cfg.Trusted && len(change.ReplacedCopies) == 0 {
		t.keeper.Yield(owner, t.now)
	}
	if t.access != nil {
		t.copies.Check(t.state, owner, change, t.copies.acceptBefore(change, a, t.now), t.now)
	}
}

// acceptBefore returns the time, in unix ms, up to which writes need no original. What the operator imports, and what
// predates this node on the topic, is taken as it is.
func (c *copyCheck) acceptBefore(change *gossipstate.Result, a Arrival, now time.Time) uint64 {
	c.firstArrival = cmp.Or(c.firstArrival, now)
	switch {
	case a.Import:
		return math.MaxUint64
	case a.Rumor, change.Old.Version != 0, c.resumed, now.Sub(c.firstArrival) >= firstFetch:
		return 0
	}
	return uint64(c.firstArrival.UnixMilli())
}

// Keeper returns the keeper of a topic, and what it is to decide from.
func (e *Engine) Keeper(name string, now time.Time) (*keeper.Keeper, *keeper.View) {
	e.now = now
	return e.topics[name].keeper, e.topics[name].keeperView()
}

func (t *topic) keeperView() *keeper.View {
	members, space := keeper.MembersOf(t.node.Table, t.now), t.node.Space(t.name)
	for i := range members {
		m := &members[i]
		m.Lacks, m.Legacy = t.node.Lacks(m.ID, t.name), !t.node.Peer(m.ID).ListsTopics
	}
	if space.Leaving {
		t.leaving = t.now
	}
	return &keeper.View{
		State: t.state, Members: members, Access: t.access, Full: space.MemoryShort || space.Leaving, Quota: space.Quota,
		Now: t.now, Wall: t.node.Wall(t.now), Started: later(t.started, t.leaving), Unverified: &t.copies.Unverified,
	}
}

// keepKeys adopts the shared keys of owners that are gone, and maintains this node's copies.
func (t *topic) keepKeys(commit func(Commit)) {
	due := t.due(&t.pins.nextAdopt, policy.MaintainEvery/2+t.pins.rest())
	if due {
		t.GiveUp(t.name, commit)
	}
	if !t.keeping() || t.own.bound {
		return
	}
	if due || t.pins.adopting {
		before := len(t.pins.byKey)
		if before > 0 && !t.node.Space(t.name).Leaving {
			commit(t.commit(Adopt, t.adoptOrphans()))
		}
		t.pins.adopting = len(t.pins.byKey) < before
		commit(t.commit(Announce, t.publishHandovers()))
	}
	if clock := t.clock(); !clock.Unchecked && t.keeper.Due(t.now) {
		plan := t.keeper.Step(t.keeperView())
		if !clock.Skewed {
			t.copies.Expire(t.now)
		}
		commit(t.commit(Withdraw, plan.Withdraw))
		commit(t.commit(Reassert, plan.Reassert))
		if len(plan.Adopt) > 0 {
			t.noteAdoption(false)
		}
		commit(t.commit(Adopt, plan.Adopt))
	}
}

// noteAdoption precedes an adoption. synced is false if this node may be cut off, and so may have been retired.
func (t *topic) noteAdoption(synced bool) {
	if t.access == nil || synced == (t.own.inTouchFrom != 0) {
		return
	}
	t.own.inTouchFrom, t.pins.changed = 0, true
	if own, _, _ := t.state.Digest(t.cfg.Self); synced {
		t.own.inTouchFrom = own.Version + 1
	}
}

// Inherits reports whether this node keeps values on a topic that releases before 0.3 would withdraw. known is false
// until the keeper has found out.
func (e *Engine) Inherits(name string) (inherits, known bool) {
	return e.topics[name].keeper.Inherits()
}

// Unadopted counts, by their holder, the values on a topic that no running node has adopted although all had their turn.
func (e *Engine) Unadopted(name string) map[wire.ID]int {
	t, counts := e.topics[name], map[wire.ID]int{}
	for _, item := range t.state.Items() {
		if left, _ := t.keeper.Remainder(t.state, item.Owner); len(left.Unadopted) > 0 {
			counts[item.Owner] = len(left.Unadopted)
		}
	}
	for _, p := range t.overdueOrphans() {
		counts[p.Owner]++
	}
	return counts
}

// AtRisk lists, sorted, the keys that Unadopted counts.
func (e *Engine) AtRisk(name string, now time.Time) []string {
	k, v := e.Keeper(name, now)
	keys := k.AtRisk(v)
	for _, p := range e.topics[name].overdueOrphans() {
		keys = append(keys, p.Entry.Key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// Orphans counts the entries of a topic that no signed copy holds, and that wait for adoption.
func (e *Engine) Orphans(name string) int { return len(e.topics[name].orphans()) }

func (t *topic) overdueOrphans() []pin {
	return slices.DeleteFunc(t.orphans(), func(p pin) bool {
		matters := p.Live() || t.state.Latest(p.Entry.Key).Live()
		return !matters || t.isRecent(p)
	})
}

// Irreplaceable reports whether evicting a silent owner could lose shared keys that this node must keep.
func (e *Engine) Irreplaceable(owner wire.ID) bool {
	return e.cfg.Trusted && slices.ContainsFunc(e.sorted, func(t *topic) bool {
		needed, _ := t.needs(owner)
		return needed
	})
}

// needs reports whether shared keys may depend on the copy of a silent owner. certain is false until the keeper has
// examined the copy.
func (t *topic) needs(owner wire.ID) (needed, certain bool) {
	if left, known := t.keeper.Remainder(t.state, owner); known {
		return left.Needed, true
	}
	return t.state.HasShared(owner), false
}
