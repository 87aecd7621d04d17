package lifetime

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file stores a topic's pins and gaps. They normally fit into one record. Many pins go into further records, the
// parts, so that no write needs memory for all of them. For example:
//
//  1. Node B returns after a mass delete, and pins thousands of values.
//  2. B writes them as parts of series 0, and then the main record, which names that series.
//  3. Some pins end. B writes the remaining ones as series 1, then the main record, and then deletes series 0.
//  4. B crashes during step 3. The main record names a complete series, so B loads either the old pins or the new.

// groupBytes is the footprint of pins at which a storedGroup is full, and becomes a part. Guess.
const groupBytes = 1 << 20

// storedParts describes the parts in the store.
type storedParts struct {
	series int    // the series that the main record names
	count  [2]int // of each series, including those left by an interrupted save
	unsure []byte // a main record whose write has failed, but may have reached the disk
}

// storedPins is the stored form of a topic's pins and gaps. Release 0.4 stores no sources or gaps, and uses kind 2 for
// the entries that a write rule hides.
type storedPins struct {
	Groups []storedGroup `json:"groups,omitzero"`
	Gaps   []byte        `json:"gaps"`            // rows, as in a report
	Series int           `json:"series,omitzero"` // of the parts: 0 or 1
	Parts  int           `json:"parts,omitzero"`

	OldDisk []byte `json:"old_disk,omitzero"` // only in records of release 0.5

	// Only release 0.4 writes these. The legacy marks that it had yet to publish become marks.
	LegacyMarks []storedLegacyMark `json:"handovers,omitzero"`
	InTouchFrom wire.Version       `json:"in_touch_from,omitzero"`
}

type storedLegacyMark struct {
	Value     []byte `json:"value"`
	Inherited bool   `json:"inherited"`
}

type storedGroup struct {
	Kind    pinKind  `json:"kind"`
	Entries [][]byte `json:"entries"`        // each an owner, followed by the entry in its wire encoding
	Sources []byte   `json:"sources"`        // a row for each entry
	Ended   bool     `json:"ended,omitzero"` // see pins.ended

	// Only release 0.4 writes these. A review settles its pins without them.
	Source []byte   `json:"source,omitzero"`
	Sender [32]byte `json:"sender,omitzero"`
}

type storedSource struct {
	origin.Source
	Unnamed bool
}

func (t *topic) partRecord(series, index int) string {
	return fmt.Sprintf("pins-%d-%d/%s", series, index, t.name)
}

// savePins stores the pins and gaps if they have changed.
func (t *topic) savePins(write func(record string, value []byte) error) error {
	if !t.pins.changed {
		return nil
	}
	parts := &t.pins.parts
	if parts.unsure != nil { // either series may be in use
		if err := write(pinsRecord+t.name, parts.unsure); err != nil {
			return err
		}
	}
	parts.unsure = nil
	stored := storedPins{Series: 1 - parts.series}
	for group, full := range t.storedGroups() {
		// An orphan may be the only copy of its value, so it goes into the record itself.
		if awaitsAdoption := group.Kind == orphaned && !group.Ended; awaitsAdoption || !full {
			stored.Groups = append(stored.Groups, group)
			continue
		}
		encoded, err := json.Marshal(group)
		if err != nil {
			return err
		}
		stored.Parts++
		parts.count[stored.Series] = max(parts.count[stored.Series], stored.Parts)
		if err := write(t.partRecord(stored.Series, stored.Parts-1), encoded); err != nil {
			return err
		}
	}
	main, err := t.encodeMainRecord(stored)
	if err != nil {
		return err
	}
	parts.series = stored.Series
	if err := write(pinsRecord+t.name, main); err != nil {
		if parts.count != [2]int{} {
			parts.unsure = main
		}
		return err
	}
	err = errors.Join(t.deleteParts(1-stored.Series, 0, write), t.deleteParts(stored.Series, stored.Parts, write))
	t.pins.changed = err != nil
	return err
}

// encodeMainRecord adds the gaps to stored. The result is empty if there is nothing to store.
func (t *topic) encodeMainRecord(stored storedPins) ([]byte, error) {
	gaps := map[wire.ID]wire.Version{}
	maps.Copy(gaps, t.reviews.closed)
	maps.Copy(gaps, t.reviews.gaps)
	if len(stored.Groups)+stored.Parts+len(gaps) == 0 {
		return []byte{}, nil
	}
	stored.Gaps = appendRows(nil, positionsOf(gaps))
	return json.Marshal(stored)
}

// deleteParts deletes parts from the end of a series, so that a crash leaves no hole at which loadPins would stop.
func (t *topic) deleteParts(series, keep int, write func(record string, value []byte) error) error {
	for count := &t.pins.parts.count[series]; *count > keep; *count-- {
		if err := write(t.partRecord(series, *count-1), nil); err != nil {
			return err
		}
	}
	return nil
}

// storedGroups yields the active pins, and then the ended pins of the other keys. With each group it reports whether
// the group is full.
func (t *topic) storedGroups() iter.Seq2[storedGroup, bool] {
	return func(yield func(storedGroup, bool) bool) {
		if t.yieldGroups(&t.pins.active, false, yield) {
			t.yieldGroups(&t.pins.ended, true, yield)
		}
	}
}

func (t *topic) yieldGroups(set *pinSet, ended bool, yield func(storedGroup, bool) bool) (more bool) {
	var byKind [orphaned + 1]groupBuilder
	for p := range set.sorted() {
		if _, pinnedAgain := t.pins.active.lookup(p.Entry.Key); ended && pinnedAgain {
			continue
		}
		if p.deleted {
			p.Record = t.tombstoneOf(p.Record)
		}
		b := &byKind[p.kind]
		b.add(p)
		if b.footprint >= groupBytes && !yield(b.take(p.kind, ended), true) {
			return false
		}
	}
	for kind, b := range byKind {
		if b.footprint > 0 && !yield(b.take(pinKind(kind), ended), false) {
			return false
		}
	}
	return true
}

// groupBuilder collects the pins of one storedGroup.
type groupBuilder struct {
	entries   [][]byte
	sources   []storedSource
	footprint int
}

func (b *groupBuilder) add(p pin) {
	b.entries = append(b.entries, wire.AppendEntry(slices.Clone(p.Owner[:]), p.Entry))
	b.sources = append(b.sources, storedSource{p.source, p.unnamed})
	b.footprint += footprintOf(p.Entry)
}

// take returns the group, and empties b.
func (b *groupBuilder) take(kind pinKind, ended bool) storedGroup {
	group := storedGroup{Kind: kind, Ended: ended, Entries: b.entries, Sources: appendRows(nil, b.sources)}
	*b = groupBuilder{}
	return group
}

// loadPins reads the pins and gaps. read returns nil for a missing record.
func (t *topic) loadPins(read func(record string) ([]byte, error)) error {
	main, err := read(pinsRecord + t.name)
	if err != nil {
		return err
	}
	var stored storedPins
	if len(main) > 0 {
		if err := json.Unmarshal(main, &stored); err != nil {
			return err
		}
		t.hurryReview()
	}
	for _, legacy := range stored.LegacyMarks {
		for _, m := range legacyMarks([][]byte{legacy.Value}) {
			t.receipts.add(m)
		}
	}
	var gaps []position
	_ = takeRows(&stored.Gaps, &gaps, 2*wire.MaxOwners) // a record of release 0.4 has none
	for _, gap := range gaps {
		t.openGap(gap.Owner, gap.Version)
	}
	for _, group := range stored.Groups {
		if err := t.loadGroup(group); err != nil {
			return err
		}
	}
	series := stored.Series & 1
	t.pins.parts = storedParts{series: series}
	return errors.Join(t.loadParts(series, stored.Parts, read), t.loadParts(1-series, 0, read))
}

// loadParts counts the parts of a series, and loads the pins of the first inUse. The next save deletes the others.
func (t *topic) loadParts(series, inUse int, read func(record string) ([]byte, error)) error {
	for count := &t.pins.parts.count[series]; ; *count++ {
		part, err := read(t.partRecord(series, *count))
		if err != nil || len(part) == 0 {
			return err
		}
		if *count >= inUse {
			t.pins.changed = true
			continue
		}
		var group storedGroup
		if err := json.Unmarshal(part, &group); err != nil {
			return err
		}
		if err := t.loadGroup(group); err != nil {
			return err
		}
	}
}

func (t *topic) loadGroup(g storedGroup) error {
	var sources []storedSource
	_ = takeRows(&g.Sources, &sources, uint32(len(g.Entries))) // a record of release 0.4 has none
	for i, row := range g.Entries {
		p := pin{kind: min(g.Kind, orphaned), since: t.now}
		entry, err := wire.UnmarshalEntry(row[copy(p.Owner[:], row):])
		if err != nil {
			return err
		}
		if p.Entry = &entry; i < len(sources) {
			p.source, p.unnamed = sources[i].Source, sources[i].Unnamed
		}
		if g.Ended && !p.Live() && t.showsNewerWrite(p.Record) {
			t.pins.changed = true
			continue // the key has been created again
		}
		t.pins.active.put(p)
		t.state.Pin(entry.Key, p.Record)
	}
	return nil
}

func (t *topic) showsNewerWrite(r gossipstate.Record) bool {
	shown := t.state.Get(r.Entry.Key)
	return shown.Entry != nil && writeOf(shown).Ending() != origin.Freed && isNewer(shown, r)
}
