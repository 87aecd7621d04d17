// This file notices an owner whose whole state keeps arriving with entries that do not match its signed root. The copy in the
// memory of that owner or of its peers is then damaged, and no retry can repair that.

package holder

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// repeatedMismatches is how many snapshots in a row must mismatch. One faulty peer causes fewer, because a retry asks others. Guess.
const repeatedMismatches = 3

// noteMismatch records that u does not match its root. A delta proves nothing, because it also mismatches after a fork.
func (h *Holder) noteMismatch(tt *Topic, u *wire.Update) {
	if owner := u.Digest.Owner; u.Previous == 0 && h.IsMember(owner) {
		tt.mismatches[owner]++
	}
}

// Mismatching returns, sorted, the owners whose state on some topic this node lacks because it keeps mismatching. It omits new
// identities in an untrusted network, which could otherwise fail the health check of every node.
func (v *View) Mismatching() []wire.ID {
	owners := map[wire.ID]bool{}
	for _, name := range v.names {
		for owner, count := range v.topics[name].mismatches {
			if count >= repeatedMismatches && (v.cfg.Trusted || v.Established(owner)) {
				owners[owner] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(owners), wire.ID.Compare)
}
