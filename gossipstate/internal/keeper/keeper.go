package keeper

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// withdrawAfter is how long a keeper holds on to a copy that was overwritten. Its tombstone could otherwise overtake the new value, and
// readers would see the key deleted in between. Guess: three rounds of anti-entropy.
const withdrawAfter = 30 * time.Second

// View is what a node knows when it decides. Nothing in it is changed.
type View struct {
	State   *gossipstate.State
	Members []Member
	Access  *gossipstate.Access // nil in an open network
	Full    bool                // the memory for state is over half full
	Quota   wire.Limits         // of this node; the zero value means the base limits
	Now     time.Time           // by the clock of Members
	Wall    time.Time           // by the clock that entries are stamped with
}

func (v *View) wall() uint64 { return uint64(max(0, v.Wall.UnixMilli())) }

func (v *View) writers() *gossipstate.Writers {
	if v.Access == nil {
		return nil
	}
	return v.Access.Writers()
}

func (v *View) mayWrite(owner gossipstate.ID, key string) bool { return v.writers().Allow(owner, key) }

// Keeper decides for one node on one topic. Make one with New. It is not safe for concurrent use.
type Keeper struct {
	self   gossipstate.ID
	cfg    Config
	next   time.Time            // when Step is due
	beaten map[string]time.Time // own copies that were overwritten, and when that was first seen
}

// New returns the keeper of the node self.
func New(self gossipstate.ID, cfg Config) *Keeper { return &Keeper{self: self, cfg: cfg} }

// Plan is what a node is to commit, each list as a change of its own, in this order.
type Plan struct {
	Withdraw []gossipstate.Mutation // own copies that were overwritten, or whose author was revoked
	Reassert []gossipstate.Mutation // own entries of the latest write that another entry would hide
	Adopt    []gossipstate.Mutation // new copies
}

// Due reports whether Step should be called.
func (k *Keeper) Due(now time.Time) bool { return !now.Before(k.next) }

// Hurry makes Step due at once: the access list has changed, or a copy has arrived that may hide an entry of this node.
func (k *Keeper) Hurry() { k.next = time.Time{} }

// Step decides what to write now. It takes time proportional to the entries of this node and of the gone owners, and returns an empty
// Plan as long as nothing changes. What is not committed is returned again by a later call.
func (k *Keeper) Step(v *View) Plan {
	k.next = v.Now.Add(k.cfg.period())
	gone := k.absentees(v)
	plan := k.maintain(v, v.State.Contested(k.self), gone)
	if k.cfg.Keep && !v.Full {
		plan.Adopt, _ = k.adopt(v, k.whoseTurn(v, k.orphans(v, gone)))
	}
	return plan
}

// maintain looks after those entries of this node that are copies, or that compete with others.
func (k *Keeper) maintain(v *View, own []gossipstate.Record, gone absentees) (plan Plan) {
	beaten := map[string]time.Time{}
	for _, mine := range own {
		key := mine.Entry.Key
		s := v.standingOf(key)
		switch {
		case s == nil || !v.mayWrite(k.self, key): // not shared, or hidden by a rule
		case mine.Live() && v.revoked(mine):
			plan.Withdraw = append(plan.Withdraw, mine.Withdrawal())
		case s.heldBy(k.self):
			if s.secure(gone) {
				continue
			}
			if m, ok := v.copyFor(k.self, s); ok {
				plan.Reassert = append(plan.Reassert, m)
			}
		case mine.Live() && writeOf(mine).Copy && v.State.Get(key).Owner != k.self:
			beaten[key] = cmp.Or(k.beaten[key], v.Now)
			if v.Now.Sub(beaten[key]) >= withdrawAfter {
				plan.Withdraw = append(plan.Withdraw, mine.Withdrawal())
			}
		}
	}
	k.beaten = beaten
	return plan
}

// orphan is a key whose latest write only gone owners hold.
type orphan struct {
	*standing
	owner gossipstate.ID // the holder that went last
	absentee
}

// orphans lists those worth keeping: the keys of the longest-known owners first, so that a flood of new owners cannot use up the budget.
func (k *Keeper) orphans(v *View, gone absentees) []orphan {
	var all []orphan
	forgetBefore := uint64(max(0, v.Wall.Add(-k.cfg.TombstoneTTL).UnixMilli()))
	seen := map[string]bool{}
	for _, owner := range slices.SortedFunc(maps.Keys(gone), gossipstate.ID.Compare) {
		for _, r := range v.State.ListOwned(owner, "") {
			if seen[r.Entry.Key] {
				continue
			}
			seen[r.Entry.Key] = true
			s := v.standingOf(r.Entry.Key)
			if s == nil || !s.orphaned(gone) || s.absent && s.rival.Entry == nil && v.ended(s) < forgetBefore {
				continue
			}
			o := orphan{s, s.holders[0].Owner, gone[s.holders[0].Owner]}
			for _, h := range s.holders[1:] {
				if a := gone[h.Owner]; a.from.After(o.from) {
					o.owner, o.absentee = h.Owner, a
				}
			}
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b orphan) int {
		return cmp.Or(a.known.Compare(b.known), strings.Compare(a.latest.Entry.Key, b.latest.Entry.Key))
	})
	return all
}

// whoseTurn keeps the orphans for which this node has waited long enough, and makes Step due when the next of the others is.
func (k *Keeper) whoseTurn(v *View, orphans []orphan) []orphan {
	type group struct {
		owner gossipstate.ID
		rule  string
		ruled bool
	}
	delays := map[group]time.Duration{}
	return slices.DeleteFunc(orphans, func(o orphan) bool {
		key, g := o.latest.Entry.Key, group{owner: o.owner}
		g.rule, _, g.ruled = v.writers().Rule(key)
		if _, known := delays[g]; !known {
			delays[g] = k.cfg.delay(rank(v, k.self, o.owner, key))
		}
		turn := o.from.Add(delays[g])
		if turn.After(v.Now) && turn.Before(k.next) {
			k.next = turn
		}
		return turn.After(v.Now)
	})
}

// adopt returns the copies of orphans that this node may write and has room for, and the number of values that it leaves out.
func (k *Keeper) adopt(v *View, orphans []orphan) (copies []gossipstate.Mutation, left int) {
	if len(orphans) == 0 {
		return nil, 0
	}
	b := budgetOf(v.State.ListOwned(k.self, ""), cmp.Or(v.Quota, wire.BaseLimits()))
	for _, o := range orphans {
		m, ok := v.copyFor(k.self, o.standing)
		if ok && v.mayWrite(k.self, m.Key) && b.take(&m, o.rival.Entry != nil) {
			copies = append(copies, m)
		} else if !o.absent {
			left++
		}
	}
	return copies, left
}

// AtRisk lists, sorted, the keys with a value that no node has adopted although every live member has had its turn. They go when
// their holders are forgotten.
func (k *Keeper) AtRisk(v *View) []string {
	wait := k.cfg.delay(len(v.Members)) + 2*k.cfg.period()
	var keys []string
	for _, o := range k.orphans(v, k.absentees(v)) {
		if !o.absent && v.Now.Sub(o.from) >= wait {
			keys = append(keys, o.latest.Entry.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Takeover is what forgetting one owner would cost, and how this node can prevent that.
type Takeover struct {
	Values int                    // shared keys with a value that the owner alone holds
	Adopt  []gossipstate.Mutation // copies of those, and of its tombstones
	Left   int                    // how many of Values this node may not write or has no room for
}

// Takeover plans the adoption of what owner alone holds, at once and whatever Config.Keep says.
func (k *Keeper) Takeover(v *View, owner gossipstate.ID) (t Takeover) {
	orphans := k.orphans(v, absentees{owner: {}})
	for _, o := range orphans {
		if !o.absent {
			t.Values++
		}
	}
	t.Adopt, t.Left = k.adopt(v, orphans)
	return t
}
