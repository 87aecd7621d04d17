package lifetime

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file handles members that do not announce reviews, and so neither send reports nor accept objections: those that have
// time limits on their keys. For example:
//
//  1. Node B has a gap, and syncs with A, which does not review.
//  2. A cannot send a report, so B treats the complete sync as the report of a witness, and closes its gaps.
//  3. Later A offers a copy with an obsolete write of key k. B refuses it, but cannot make A withdraw the write.
//  4. B signs what it shows under k, a value or a deletion, with a higher clock. The obsolete write then loses on all
//     nodes, and B accepts A's copy.

// syncedWithoutReport treats a complete sync as the report of a witness, with the legacy marks as the report's marks.
func (t *topic) syncedWithoutReport() {
	if t.reviews.latest = t.now; !t.needsReview() || t.now.Sub(t.reviews.urgentSince) < 2*adoptStep {
		return // the peer may have pinned a successor, and be about to adopt it
	}
	t.followProgress(nil)
	t.closeGaps(func(wire.ID, wire.Version) bool { return true })
	t.endReviewedPins(t.viewOf(&Report{marks: legacyMarks(valuesOf(t.state.Scan(legacyMarkPrefix, "")))}))
}

// overrule returns mutations that sign what this node shows again, above the obsolete writes of owners that accept no
// objections.
func (t *topic) overrule() (mutations []gossipstate.Mutation) {
	if len(t.reviews.gaps) > 0 {
		return nil
	}
	for owner, c := range t.refused {
		if t.node.Peer(owner).Reviews {
			continue
		}
		for key, w := range c.writes {
			if !t.mayWrite(key) || !t.isObsolete(&w) || t.received(&w) != certain {
				continue
			}
			m := gossipstate.Mutation{Key: key, Delete: true, Clock: w.Entry.Clock + 1}
			if shown := t.state.Get(key); shown.Live() {
				m = backupRewrite(shown.Entry, m.Clock)
			}
			mutations = append(mutations, m)
		}
	}
	slices.SortFunc(mutations, func(a, b gossipstate.Mutation) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Clock, b.Clock))
	})
	return mutations
}

// isGuarded reports whether the other holders keep this node's deleted keys from returning after an absence of the
// given length. A holder does so by objecting if it reviews, and by keeping its tombstones if it settles. If all
// members review, the result is true, because rule 1 then has no exception.
func (t *topic) isGuarded(absence time.Duration) bool {
	keepTombstones, anyWithoutReviews := absence < t.cfg.TombstoneTTL, false
	for _, m := range t.members.state.Items() {
		if m.Owner == t.cfg.Self {
			continue
		}
		peer := t.node.Peer(m.Owner)
		anyWithoutReviews = anyWithoutReviews || !peer.Reviews
		switch {
		case t.node.Lacks(m.Owner, t.name):
		case peer.Reviews:
			return true
		case !peer.Settles:
			keepTombstones = false
		}
	}
	return keepTombstones || !anyWithoutReviews
}
