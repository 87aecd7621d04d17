package lifetime

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file loads and saves what an Engine stores for each topic, apart from the copies. For example:
//
//  1. Node A writes key k. B overwrites it, and A receives B's write, which it will store with the next batch.
//  2. A peer objects to A's value, so A withdraws it. A's own changes are stored at once.
//  3. A crash now would leave neither value on A's disk. So A first saves B's entry with its pins (protect, MustSave).
//  4. A crashes and restarts. Load reads the records, and A still shows B's value.
//
// Pins, gaps and dropped clocks reach the disk before the copies do, and receipts only afterwards.

// The prefixes of the records' names. The topic's name is appended.
const (
	unverifiedRecord = "unverified/"
	pinsRecord       = "pins/"
	receiptsRecord   = "received/"
	droppedRecord    = "dropped/"
	clockRecord      = "clock/"
	ownedClockRecord = "owned-clock/"
	settledRecord    = "settled/"
)

type storedExtra struct {
	Write  writeID
	Source origin.Source
}

// Load reads the records of a topic, after its stored copies have been applied. read returns nil for a missing record.
func (e *Engine) Load(name string, read func(record string) ([]byte, error), now time.Time) error {
	e.now = now
	t := e.topics[name]
	if t == e.members {
		return nil
	}
	for _, item := range t.state.Items() {
		t.copies.resumed = t.copies.resumed || item.Owner != e.cfg.Self
	}
	t.pins.off = false
	unverified, errUnverified := read(unverifiedRecord + name)
	received, errReceived := read(receiptsRecord + name)
	if damaged := t.receipts.changed; !damaged {
		t.decodeReceipts(received)
	}
	dropped, errDropped := read(droppedRecord + name)
	t.droppedTime.value, _ = binary.Uvarint(dropped)
	errClock := t.loadDroppedClocks(read)
	settled, errSettled := read(settledRecord + name)
	if own, _ := t.state.Item(e.cfg.Self); own.Version > 0 { // otherwise the versions start again
		t.settledVersion.value, _ = binary.Uvarint(settled)
	}
	err := errors.Join(errUnverified, errReceived, errDropped, errSettled, errClock, t.copies.Decode(unverified), t.loadPins(read))
	t.loadOwn()
	return err
}

// loadOwn finds the stored entries of this node that wait for a change to settle.
func (t *topic) loadOwn() {
	own := t.state.Contested(t.cfg.Self)
	for key := range t.pins.active.packed {
		own = append(own, t.state.GetOwned(t.cfg.Self, key))
	}
	for _, r := range own {
		if r.Entry != nil && gossipstate.Shared(t.name, r.Entry.Key) {
			t.noteOwn(r, true)
		}
	}
	for key, b := range t.own.beaten {
		b.loaded = true
		t.own.beaten[key] = b
	}
}

// Save writes the records that have changed; an empty value deletes one. Records passed to write must be on disk before
// the copies are, and those passed to writeAfter only afterwards.
func (e *Engine) Save(write func(record string, value []byte) error, writeAfter func(record string, value []byte)) error {
	save := func(record string, changed *bool, encode func() ([]byte, error)) error {
		if !*changed {
			return nil
		}
		value, err := encode()
		if err == nil {
			err = write(record, value)
		}
		*changed = err != nil
		return err
	}
	saveMaximum := func(record string, m *storedMaximum) error {
		return save(record, &m.changed, func() ([]byte, error) { return m.encode(), nil })
	}
	var err error
	for _, t := range e.sorted {
		t.droppedClock.raise(uint64(t.state.DroppedClock()))
		t.droppedOwnedClock.raise(uint64(t.state.DroppedOwnedClock()))
		err = errors.Join(err,
			saveMaximum(clockRecord+t.name, &t.droppedClock),
			saveMaximum(ownedClockRecord+t.name, &t.droppedOwnedClock),
			save(unverifiedRecord+t.name, &t.copies.Changed, t.copies.Encode),
			save(arrivalsRecord+t.name, &t.arrivals.changed, t.encodeArrivals),
			t.saveYielded(write),
			t.savePins(write))
		t.saveExclusion(writeAfter)
		if t.receipts.changed {
			writeAfter(receiptsRecord+t.name, t.encodeReceipts())
			t.receipts.changed = false
		}
		if t.droppedTime.changed && !e.cfg.Follower {
			writeAfter(droppedRecord+t.name, t.droppedTime.encode())
			t.droppedTime.changed = false
		}
		if t.settledVersion.changed {
			writeAfter(settledRecord+t.name, t.settledVersion.encode())
			t.settledVersion.changed = false
		}
	}
	e.members.saveExclusion(writeAfter)
	e.mustSave = e.mustSave && err != nil
	return err
}

// MustSave reports whether Save has to succeed before the next change of this node is stored.
func (e *Engine) MustSave() bool { return e.mustSave }

// Recovering examines a change that merges lost writes of this node, before it is stored.
func (e *Engine) Recovering(name string, p *gossipstate.Pending, now time.Time) {
	e.now = now
	t := e.topics[name]
	e.Arriving(name, &wire.Update{Digest: p.Digest(), Entries: p.Changed()}, Arrival{Recovered: true}, now)
	for _, entry := range p.Changed() {
		if entry.Tombstone {
			t.protect(entry.Key)
		}
	}
}

// protectFetched protects the keys that were deleted or removed when this node fetched its own copy from a peer. The
// node's next commit stores that copy.
func (t *topic) protectFetched(change *gossipstate.Result) {
	for _, entry := range change.Changed {
		if entry.Tombstone {
			t.protect(entry.Key)
		}
	}
	for _, key := range change.Removed {
		t.protect(key)
	}
}

// protectSuccessors stores the successors of the entries that new write rules hide. An authority stores the rules at
// once, but other owners' writes only with the next batch, so after a crash those keys would read as deleted or show
// older values.
func (t *topic) protectSuccessors(old, list *gossipstate.Access) {
	if old == nil || list.Writers() == nil || !list.Authority(t.cfg.Self) {
		return
	}
	for _, item := range t.state.Items() {
		for _, r := range t.state.Contested(item.Owner) {
			key := r.Entry.Key
			if old.Writers().Allow(r.Owner, key) && !list.Writers().Allow(r.Owner, key) {
				t.protect(key)
			}
		}
	}
}

// protect stores the entry that readers see under key, because a change of this node ends or hides its predecessor.
// That change is stored at once, and the successor or the pin only with the next batch.
func (t *topic) protect(key string) {
	if !t.cfg.KeepsKeys {
		return
	}
	t.pins.changed, t.mustSave = true, true
	shown := t.state.Get(key)
	if shown.Entry == nil || writeOf(shown).Ending() == origin.Freed {
		return // the gap is stored instead
	}
	if _, pinned := t.pins.active.lookup(key); !pinned {
		d, _, _ := t.state.Digest(shown.Owner)
		t.pins.ended.put(t.newPin(shown, orphaned, &d))
		t.pins.endedAt = t.now
	}
}

// Erase makes the next Save delete the records of a topic that Join has just emptied.
func (e *Engine) Erase(name string) {
	t := e.topics[name]
	t.copies.Changed, t.pins.changed, t.receipts.changed = true, true, true
	t.droppedTime.changed, t.droppedClock.changed, t.droppedOwnedClock.changed = true, true, true
	t.arrivals.changed, t.excluded.changed, t.yielded.erase = true, true, true
	t.settledVersion.changed = true
}

// storedMaximum is a number that only increases, and is stored in a record of its own.
type storedMaximum struct {
	value   uint64
	changed bool // since the last Save
}

func (m *storedMaximum) raise(value uint64) {
	if value > m.value {
		m.value, m.changed = value, true
	}
}

func (m *storedMaximum) encode() []byte {
	if m.value == 0 {
		return nil
	}
	return binary.AppendUvarint(nil, m.value)
}

func (t *topic) encodeReceipts() []byte {
	r := &t.receipts
	if len(t.state.Items())+r.count == 0 {
		return nil
	}
	var extra []storedExtra
	for _, id := range slices.SortedFunc(maps.Keys(r.extra), writeID.compare) {
		extra = append(extra, storedExtra{id, r.extra[id]})
	}
	b := appendRows(appendRows(nil, r.all()), r.undecided)
	return appendRows(b, extra)
}

// decodeReceipts ignores a damaged record, because peers have the marks too. A store of release 0.4 has legacy marks instead.
// Releases up to 0.7 appended a fourth list, which is ignored.
func (t *topic) decodeReceipts(b []byte) {
	r := &t.receipts
	var marks []mark
	var extra []storedExtra
	if len(b) == 0 {
		marks = legacyMarks(valuesOf(t.state.ScanOwned(t.cfg.Self, legacyMarkPrefix, "")))
	} else if cmp.Or(takeRows(&b, &marks, maxMarks), takeRows(&b, &r.undecided, maxExceptions), takeRows(&b, &extra, maxExceptions)) != nil {
		return
	}
	for _, m := range marks {
		r.add(m)
	}
	for _, x := range extra {
		put(&r.extra, x.Write, x.Source)
	}
	r.trim()
	r.changed = false
}
