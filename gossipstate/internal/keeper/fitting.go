package keeper

import (
	"cmp"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Fitting sorts orphans by key, and returns how many of them self has room to adopt with Keeper.Copies.
func Fitting(v *View, self gossipstate.ID, orphans []gossipstate.Record) (count int) {
	slices.SortFunc(orphans, func(a, b gossipstate.Record) int { return cmp.Compare(a.Entry.Key, b.Entry.Key) })
	b := budgetOf(v, self)
	b.values, b.valueBytes = b.entries, b.bytes
	for _, r := range orphans {
		if m, ok := v.copyFor(self, v.stateAround(r)); ok && b.take(&m, true) {
			count++
		}
	}
	return count
}
