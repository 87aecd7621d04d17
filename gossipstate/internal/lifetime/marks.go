package lifetime

import (
	"encoding/binary"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds marks, the elements of the version vector of received writes. For example:
//
//  1. Node A writes key k at version 5. B copies A's state up to version 9, and later deletes k.
//  2. B forgets A and drops its copy. B keeps a mark: A, A's generation, version 9.
//  3. C returns with an adopted copy of k, which names A's version 5 as its source.
//  4. The mark covers that version, so B knows that it has received the write before.
//
// A mark and a write match exactly if they name the same generation. A lineage lists only recent generations, so the
// match can also be inexact. The omitted generations may hide a lost disk, after which the owner has used its versions
// again. An inexact match therefore counts only if the copy can have had the write: a key leaves a copy only when the
// floor passes it. The same test is applied to an exact match, because a reverted process uses its versions again too.

// mark records that a node has received an owner's commits of one generation, up to a version.
type mark struct {
	Owner      wire.ID
	Generation wire.Generation
	Version    wire.Version
	Newest     uint64       // the latest origin.Write.Time in the dropped copy
	Floor      wire.Version // of that copy
	Keys       keyFilter    // of its shared entries
	AndEarlier bool         // the mark also stands for all earlier generations
	Hearsay    bool         // the mark comes from a peer with fewer write permissions, and so cannot remove a key that has a write rule
}

// keyFilter is a Bloom filter with one bit for each key. It excludes few keys once it holds more than about a hundred.
type keyFilter uint64

const allKeys = ^keyFilter(0)

func filterOf(entries []gossipstate.Record) (filter keyFilter) {
	for _, r := range entries {
		filter |= filterBit(r.Entry.Key)
	}
	return filter
}

func filterBit(key string) keyFilter { return 1 << (wire.KeyHash(key)[0] % 64) }

// marksOf returns the marks for the state with digest d, by ascending generation. A mark with AndEarlier may come last.
func marksOf(d *wire.Digest, newest uint64, keys keyFilter) (marks []mark) {
	history := origin.HistoryOf(d)
	m := mark{Owner: d.Owner, Newest: newest, Floor: d.Floor, Keys: keys}
	for _, a := range history.Ancestors {
		m.Generation, m.Version = a.Generation, a.Version
		marks = append(marks, m)
	}
	if history.Settled != 0 {
		m.Generation, m.Version, m.AndEarlier = history.Settled, marks[0].Version, true
		marks = append(marks, m)
	}
	return marks
}

// marksOfHeld is like marksOf, but for testing one write against a copy that is still held. accounted is whether the
// copy has that write, or a newer entry under its key.
func marksOfHeld(d *wire.Digest, accounted bool) []mark {
	marks := marksOf(d, 0, 0)
	for i := range marks {
		m := &marks[i]
		if accounted {
			m.Floor = m.Version
		}
		if m.AndEarlier {
			m.Version = min(m.Version, m.Floor)
		} else if i > 0 {
			marks[i-1].Newest = startOf(m.Generation) // the previous process had ended by then
		}
	}
	return marks
}

// startOf returns the second in which a generation began, in Unix ms.
func startOf(g wire.Generation) uint64 { return uint64(g>>16) * 1000 }

// covers reports whether m shows that w has been received. If w has no entry, it stands for a whole commit.
func (m *mark) covers(w *sourced) bool {
	switch s := &w.source; {
	case s.Version == 0, s.Version > m.Version:
		return false
	case m.AndEarlier && s.Generation <= m.Generation:
		return m.mayHaveHad(w)
	case s.Generation == m.Generation:
		return m.Keys == 0 || m.mayHaveHad(w) // without a filter, nothing can show a fork
	case s.Generation < m.Generation, s.Trimmed == 0, s.Trimmed < m.Generation:
		return false
	}
	// The owner has restarted so often that its lineage omits m's generation. A newer write may come from a restored
	// disk.
	return writeOf(w.Record).Time() <= m.Newest && m.mayHaveHad(w)
}

// mayHaveHad reports whether w can have been in the copy that m describes, or in an earlier version of it.
func (m *mark) mayHaveHad(w *sourced) bool {
	return w.Entry == nil || w.source.Version <= m.Floor || m.mayHaveEntry(w.Record)
}

// mayHaveEntry reports whether r can have been in the copy when that was dropped.
func (m *mark) mayHaveEntry(r gossipstate.Record) bool {
	return m.Keys&filterBit(r.Entry.Key) != 0 && writeOf(r).Time() <= m.Newest
}

func (m mark) checksum() uint64 {
	m.Newest, m.Floor, m.Keys = 0, 0, 0 // these fields can differ between holders
	hash := wire.Sum(appendRows(nil, []mark{m}))
	return binary.BigEndian.Uint64(hash[:])
}
