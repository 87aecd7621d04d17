package lifetime

// This file reads the marks that release 0.4 stored as keys. They stay in its owners' copies.

import (
	"iter"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// legacyMarkPrefix begins the owned keys under which a node has named the copies that it had dropped.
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

// mayBeLegacy reports whether m looks like a result of legacyMarks.
func (m *mark) mayBeLegacy() bool { return m.Keys == 0 && m.Floor >= m.Version }

func valuesOf(records iter.Seq[gossipstate.Record]) (values [][]byte) {
	for r := range records {
		values = append(values, r.Entry.Value)
	}
	return values
}
