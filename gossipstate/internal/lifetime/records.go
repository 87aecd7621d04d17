package lifetime

// This file holds what an Engine stores for each topic, apart from the copies.

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The names of the records. The topic follows.
const (
	unverifiedRecord = "unverified/"
	pinsRecord       = "pins/"
)

// storedPins is the stored form of a topic's pins and pending handovers.
type storedPins struct {
	Groups      []storedGroup    `json:"groups"`
	Handovers   []storedHandover `json:"handovers"`
	InTouchFrom wire.Version     `json:"in_touch_from"`
}

type storedGroup struct {
	Kind    pinKind  `json:"kind"`
	Source  []byte   `json:"source"` // a notice
	Sender  [32]byte `json:"sender"`
	Entries [][]byte `json:"entries"` // each an owner, followed by the entry in its wire encoding
}

type storedHandover struct {
	Value     []byte `json:"value"`
	Inherited bool   `json:"inherited"`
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
		for r := range t.state.ScanOwned(item.Owner, HandoverPrefix, "") {
			t.indexHandover(item.Owner, r.Entry, wire.ID{})
		}
	}
	t.pins.off = false
	unverified, errUnverified := read(unverifiedRecord + name)
	pinned, errPinned := read(pinsRecord + name)
	err := errors.Join(errUnverified, errPinned, t.copies.Decode(unverified), t.decodePins(pinned))
	t.loadOwn()
	return err
}

// loadOwn finds the stored entries of this node that wait for a change to settle.
func (t *topic) loadOwn() {
	own := slices.Concat(t.state.Contested(t.cfg.Self), t.state.Tombstones(t.cfg.Self))
	for key := range t.pins.byKey {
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

// Save writes the records that have changed; an empty value deletes one. They must be on disk before the copies are.
func (e *Engine) Save(write func(record string, value []byte) error) error {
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
	var err error
	for _, t := range e.sorted {
		err = errors.Join(err,
			save(unverifiedRecord+t.name, &t.copies.Changed, t.copies.Encode),
			save(pinsRecord+t.name, &t.pins.changed, t.encodePins))
	}
	e.mustSave = e.mustSave && err != nil
	return err
}

// MustSave reports whether Save has to succeed before the next change of this node is stored.
func (e *Engine) MustSave() bool { return e.mustSave }

// Recovering reports a change that merges lost writes of this node, before it is stored.
func (e *Engine) Recovering(name string, p *gossipstate.Pending, now time.Time) {
	e.now = now
	for _, entry := range p.Changed() {
		if entry.Tombstone {
			e.topics[name].protect(entry.Key)
		}
	}
}

// protectFetched follows a change in which this node has taken its own copy from a peer. Its next commit stores that.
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

// protect stores the entry that readers see under key, because other nodes have caused the end of this node's entry.
// That change is stored at once, and the successor or the pin only with the next batch.
func (t *topic) protect(key string) {
	shown := t.state.Get(key)
	if !t.cfg.Trusted || shown.Entry == nil {
		return
	}
	if _, pinned := t.pins.byKey[key]; !pinned {
		source, _ := t.heldCopy(shown.Owner)
		put(&t.pins.ended, key, pin{shown, &pinGroup{kind: superseded, source: source, wait: &syncWait{}}})
		t.pins.endedAt = t.now
	}
	t.pins.changed, t.mustSave = true, true
}

// Erase makes the next Save delete the records of a topic that Join has just emptied.
func (e *Engine) Erase(name string) {
	e.topics[name].copies.Changed, e.topics[name].pins.changed = true, true
}

func (t *topic) encodePins() ([]byte, error) {
	all := map[string]pin{}
	maps.Copy(all, t.pins.ended)
	maps.Copy(all, t.pins.byKey)
	if len(all)+len(t.handovers.pending) == 0 && t.own.inTouchFrom == 0 {
		return nil, nil
	}
	stored := storedPins{InTouchFrom: t.own.inTouchFrom}
	index := map[*pinGroup]int{}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		p := all[key]
		if _, known := index[p.pinGroup]; !known {
			index[p.pinGroup] = len(stored.Groups)
			source := keeper.EncodeNotices([]keeper.Notice{p.source})
			stored.Groups = append(stored.Groups, storedGroup{Kind: p.kind, Source: source, Sender: p.wait.peer})
		}
		g := &stored.Groups[index[p.pinGroup]]
		g.Entries = append(g.Entries, wire.AppendEntry(p.Owner[:], p.Entry))
	}
	for _, owner := range slices.SortedFunc(maps.Keys(t.handovers.pending), wire.ID.Compare) {
		h := t.handovers.pending[owner]
		stored.Handovers = append(stored.Handovers, storedHandover{h.encode(), h.wait != nil})
	}
	return json.Marshal(stored)
}

func (t *topic) decodePins(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	var stored storedPins
	if err := json.Unmarshal(b, &stored); err != nil {
		return err
	}
	t.own.inTouchFrom = stored.InTouchFrom
	for _, g := range stored.Groups {
		group := &pinGroup{kind: g.Kind, wait: t.awaitSync(g.Sender)}
		if source := keeper.ParseNotices(g.Source); len(source) == 1 {
			group.source = source[0]
		}
		for _, encoded := range g.Entries {
			var owner wire.ID
			entry, err := wire.UnmarshalEntry(encoded[copy(owner[:], encoded):])
			if err != nil {
				return err
			}
			p := pin{gossipstate.Record{Owner: owner, Entry: &entry}, group}
			put(&t.pins.byKey, entry.Key, p)
			t.state.Pin(entry.Key, p.Record)
		}
	}
	for _, s := range stored.Handovers {
		if h, ok := parseHandover(s.Value); ok {
			if s.Inherited {
				h.wait = t.awaitSync(wire.ID{})
			}
			t.queueHandover(h)
		}
	}
	return nil
}
