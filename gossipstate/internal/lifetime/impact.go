package lifetime

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file predicts what a change of a write rule or of a role does to the keys of a topic. It changes nothing. For
// example:
//
//  1. Node A writes key cfg/k, and the authority B copies it.
//  2. An operator asks B for a rule under which only B may write cfg/. The rule would hide A's entry.
//  3. RuleImpact counts cfg/k as Kept and Pending, because it stays only if B adopts it, and under Room if it fits into
//     B's quota. The command can then report that, or refuse the change.

// Impact counts the keys that a change of a write rule affects.
type Impact struct {
	Kept     int // values that stay if a permitted writer adopts them
	Removed  int // values that readers no longer see
	Revealed int // hidden values that readers see again
	Pending  int // entries to adopt: Kept, and the deletions that hide an older value
	Room     int // how many of Pending this node may write and has the quota for
}

// RuleImpact compares what readers see in v with what they will see under the list after, in which the rule for prefix
// has changed. If that list is already in force, the result counts what still waits for adoption.
func RuleImpact(v *keeper.View, self wire.ID, after *gossipstate.Access, prefix string) (impact Impact) {
	now := uint64(v.Wall.UnixMilli())
	stays := func(r gossipstate.Record) bool {
		return Readable(r.Entry, now) && after.Honors(r.Owner, r.Entry.Key) && after.Honors(r.Author(), r.Entry.Key)
	}
	var pending []gossipstate.Record
	for key, winner := range winnersUnder(v.State, after.Writers(), prefix) {
		shown := v.State.Get(key)
		next, wasReadable := winner, Readable(shown.Entry, now)
		if shown.Entry != nil && !succeeds(winner, shown) {
			next = shown // it is pinned
		}
		barred := next.Entry != nil && !after.Writers().Allow(next.Owner, key)
		switch {
		case wasReadable && !stays(next):
			impact.Removed++
		case barred && wasReadable:
			impact.Kept++
			pending = append(pending, next)
		case barred && stays(winner):
			pending = append(pending, next)
		case stays(next) && !sameValue(shown.Entry, next.Entry):
			impact.Revealed++
		}
	}
	if impact.Pending = len(pending); after.Writers().Allow(self, prefix) {
		impact.Room = keeper.Fitting(v, self, pending)
	}
	return impact
}

// GrantImpact counts what readers of s gain and lose at now, in unix ms, when the read-only member becomes an ordinary one.
func GrantImpact(s *gossipstate.State, list *gossipstate.Access, member wire.ID, now uint64) (impact Impact) {
	if !list.ReadOnly(member) {
		return impact
	}
	after := list.With(list.Grant(member, gossipstate.RoleMember)).Writers()
	for _, r := range s.ListOwned(member, "") {
		var shown gossipstate.Record
		if key := r.Entry.Key; gossipstate.Shared("", key) {
			if !after.Allow(member, key) {
				continue
			}
			shown = s.Get(key)
		}
		switch {
		case r.Withdrawn(), sameValue(shown.Entry, r.Entry):
		case shown.Entry != nil && mergeOrder(r, shown) < 0:
		case Readable(r.Entry, now):
			impact.Revealed++
		case Readable(shown.Entry, now):
			impact.Removed++
		}
	}
	return impact
}

// winnersUnder returns the shared keys under prefix without a more specific rule, each with the entry that wins under
// rules. That is the zero Record if the rules hide all entries of the key.
func winnersUnder(s *gossipstate.State, rules *gossipstate.Writers, prefix string) map[string]gossipstate.Record {
	winners := map[string]gossipstate.Record{}
	affected := func(key string) bool {
		ruled, _, _ := rules.Rule(key)
		return gossipstate.Shared("", key) && len(ruled) <= len(prefix)
	}
	for r := range s.Scan(prefix, "") {
		if affected(r.Entry.Key) {
			winners[r.Entry.Key] = gossipstate.Record{}
		}
	}
	for _, item := range s.Items() {
		if !rules.Allow(item.Owner, prefix) {
			continue
		}
		for r := range s.ScanOwned(item.Owner, prefix, "") {
			if best := winners[r.Entry.Key]; affected(r.Entry.Key) && (best.Entry == nil || mergeOrder(r, best) > 0) {
				winners[r.Entry.Key] = r
			}
		}
	}
	return winners
}
