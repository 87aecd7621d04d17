package lifetime

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file handles members of releases before 0.5, which neither send reports nor accept objections. For example:
//
//  1. Node B has a gap, and syncs with A, which runs release 0.4.
//  2. A cannot send a report, so B treats the complete sync as the report of a witness, and closes its gaps.
//  3. Later A offers a copy with an obsolete write of key k. B refuses it, but cannot make A withdraw the write.
//  4. B signs what it shows under k, a value or a deletion, with a higher clock. The obsolete write then loses on all
//     nodes, and B accepts A's copy.

// legacyMarkPrefix begins the owned keys under which release 0.4 names the copies that it has dropped.
const legacyMarkPrefix = gossipstate.LayerPrefix + "handover/"

// IsLegacyMark reports whether key holds a mark of release 0.4. Readers are not shown such keys.
func IsLegacyMark(key string) bool { return strings.HasPrefix(key, legacyMarkPrefix) }

// legacyMarks converts legacy marks. Each is a byte of flags, a notice, and the lineage of the dropped copy.
func legacyMarks(values [][]byte) (marks []mark) {
	for _, legacy := range values {
		value := legacy[min(1, len(legacy)):]
		notices := keeper.ParseNotices(value)
		if len(notices) == 0 || len(value) > wire.MaxDigest || len(marks) > maxMarks {
			continue
		}
		n, lineage := notices[0], wire.Lineage(value[len(keeper.EncodeNotices(notices[:1])):])
		d := wire.Digest{Owner: n.Owner, Generation: n.Generation, Version: n.Version, Lineage: lineage}
		d.Floor = d.Version // a legacy mark does not say which keys the copy had
		marks = append(marks, marksOf(&d, uint64(n.At), 0)...)
	}
	return marks
}

func valuesOf(records iter.Seq[gossipstate.Record]) (values [][]byte) {
	for r := range records {
		values = append(values, r.Entry.Value)
	}
	return values
}

// syncedWithOlder treats a complete sync as the report of a witness, with the legacy marks as the report's marks.
func (t *topic) syncedWithOlder() {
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
// given length. Release 0.4 does so by keeping its tombstones, and later releases by objecting. If no member runs an
// older release, the result is true, because rule 1 then has no exception.
func (t *topic) isGuarded(absence time.Duration) bool {
	keepTombstones, anyOlder := absence < t.cfg.TombstoneTTL, false
	for _, m := range t.members.state.Items() {
		if m.Owner == t.cfg.Self {
			continue
		}
		peer := t.node.Peer(m.Owner)
		anyOlder = anyOlder || !peer.Reviews
		switch {
		case t.node.Lacks(m.Owner, t.name):
		case peer.Reviews:
			return true
		case !peer.Settles:
			keepTombstones = false
		}
	}
	return keepTombstones || !anyOlder
}
