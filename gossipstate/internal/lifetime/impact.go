package lifetime

import (
	"slices"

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
func RuleImpact(v *keeper.View, topic string, self wire.ID, after *gossipstate.Access, prefix string) (impact Impact) {
	now := uint64(v.Wall.UnixMilli())
	after = after.On(topic)
	affected := func(key string) bool { // it has no more specific rule
		ruled, _, _ := after.Writers().Rule(key)
		return len(ruled) <= len(prefix)
	}
	if ruled, ok := gossipstate.RuledTopic(prefix); ok {
		if ruled != topic {
			return impact
		}
		impact = ownedImpact(v.State, v.Access.Writers(), after.Writers(), now)
		prefix, affected = "", func(string) bool { return true }
	}
	stays := func(r gossipstate.Record) bool {
		return Readable(r.Entry, now) && after.Honors(r.Owner, r.Entry.Key) && after.Honors(r.Author(), r.Entry.Key)
	}
	var pending []gossipstate.Record
	for key, winner := range winnersUnder(v.State, after.Writers(), prefix, affected) {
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
	impact.Pending = len(pending)
	forbidden := func(r gossipstate.Record) bool { return !after.Writers().Allow(self, r.Entry.Key) }
	impact.Room = keeper.Fitting(v, self, slices.DeleteFunc(pending, forbidden))
	return impact
}

// ownedImpact counts the owned keys that readers of s lose and gain when the rule of its topic changes. They cannot be adopted.
func ownedImpact(s *gossipstate.State, before, after *gossipstate.Writers, now uint64) (impact Impact) {
	readOnly := after.ReadOnlyMembers()
	for _, item := range s.Items() {
		if slices.Contains(readOnly, item.Owner) {
			continue
		}
		for r := range s.ScanOwned(item.Owner, gossipstate.OwnedPrefix, "") {
			switch hidden := after.ExcludesKey(item.Owner, r.Entry.Key); {
			case !Readable(r.Entry, now):
			case hidden == before.ExcludesKey(item.Owner, r.Entry.Key):
			case hidden:
				impact.Removed++
			default:
				impact.Revealed++
			}
		}
	}
	return impact
}

// GrantImpact counts what readers of s gain and lose at now, in unix ms, when the read-only member becomes an ordinary one.
func GrantImpact(s *gossipstate.State, topic string, list *gossipstate.Access, member wire.ID, now uint64) (impact Impact) {
	if !list.ReadOnly(member) {
		return impact
	}
	after := list.With(list.Grant(member, gossipstate.RoleMember)).On(topic).Writers()
	for _, r := range s.ListOwned(member, "") {
		var shown gossipstate.Record
		if key := r.Entry.Key; gossipstate.Shared("", key) {
			if !after.Allow(member, key) {
				continue
			}
			shown = s.Get(key)
		}
		switch {
		case after.ExcludesKey(member, r.Entry.Key):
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

// winnersUnder returns the affected shared keys under prefix, each with the entry that wins under rules. That is the zero
// Record if the rules hide all entries of the key.
func winnersUnder(
	s *gossipstate.State, rules *gossipstate.Writers, prefix string, affected func(key string) bool,
) map[string]gossipstate.Record {
	winners := map[string]gossipstate.Record{}
	counts := func(key string) bool { return gossipstate.Shared("", key) && affected(key) }
	for r := range s.Scan(prefix, "") {
		if counts(r.Entry.Key) {
			winners[r.Entry.Key] = gossipstate.Record{}
		}
	}
	for _, item := range s.Items() {
		for r := range s.ScanOwned(item.Owner, prefix, "") {
			key := r.Entry.Key
			if !counts(key) || !rules.Allow(item.Owner, key) {
				continue
			}
			if best := winners[key]; best.Entry == nil || mergeOrder(r, best) > 0 {
				winners[key] = r
			}
		}
	}
	return winners
}
