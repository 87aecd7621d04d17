package replica

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// disk tracks what of other owners' copies is not on disk yet. This node's own copy is written before anybody sees it;
// those of others are signed and can be fetched again, so they follow about every second.
type disk struct {
	changed map[diskKey]*diskChange
	notes   map[noteKey]store.Note       // not on disk yet
	stamps  map[gossipstate.ID]time.Time // last life of each owner as it is on disk, with its copy of members
	batches chan diskBatch               // to the goroutine that writes; holds one
	writing bool                         // it has one, or one waits for it
	remains map[string][]wire.Entry      // by topic, of copies of this node's own that are damaged there: see remains.go
	awaited []chan<- error               // are told what becomes of the next batch; each has room for that

	fault   error     // of the newest write of this node's own state; nil: it is on disk
	faultAt time.Time // when it failed, or was tried again
}

// diskBatch is what is written at one time: the notes first, so that a forgotten owner is in quarantine before it is dropped.
type diskBatch struct {
	notes   []store.Note
	writes  []store.Write
	awaited []chan<- error
}

// Others' state goes to disk in pieces: this node's own changes are stored in the loop, which waits for the piece that
// is being written, and with it beats, rumors and syncs.
const (
	pieceCount = 64        // owners, as a rule with a few small keys
	pieceBytes = 256 << 10 // after which a piece ends: some milliseconds
)

func (b diskBatch) commit(st *store.Store) error {
	for notes := range slices.Chunk(b.notes, pieceCount) {
		if err := st.CommitNotes(notes); err != nil {
			return err
		}
	}
	for writes := b.writes; len(writes) > 0; {
		n := pieceOf(writes)
		if err := st.Commit(writes[:n]); err != nil {
			return err
		}
		writes = writes[n:]
	}
	return nil
}

// pieceOf is how many of writes, at least one, are committed together.
func pieceOf(writes []store.Write) int {
	bytes := 0
	for i := range writes {
		if i == pieceCount || bytes >= pieceBytes {
			return i
		}
		for j := range writes[i].Put {
			bytes += writes[i].Put[j].Size()
		}
	}
	return len(writes)
}

type diskKey struct {
	topic string
	owner gossipstate.ID
}

// noteKey is what a note is about; with topic "" it is of the quarantine.
type noteKey diskKey

// diskChange is what differs between the stored copy of one owner and the one in the table.
type diskChange struct {
	reset bool
	keys  map[string]bool
}

func newDisk() disk {
	return disk{
		changed: map[diskKey]*diskChange{}, notes: map[noteKey]store.Note{}, stamps: map[gossipstate.ID]time.Time{},
		batches: make(chan diskBatch, 1), remains: map[string][]wire.Entry{},
	}
}

// note has n written with the next batch.
func (d *disk) note(n store.Note) { d.notes[noteKey{n.Topic, n.Owner}] = n }

func (d *disk) dirty(topic string, owner gossipstate.ID) *diskChange {
	key := diskKey{topic, owner}
	c := d.changed[key]
	if c == nil {
		c = &diskChange{keys: map[string]bool{}}
		d.changed[key] = c
	}
	return c
}

func (c *diskChange) change(result *gossipstate.Result) {
	c.reset = c.reset || result.Reset
	for _, e := range result.Changed {
		c.keys[e.Key] = true
	}
	for _, key := range result.Removed {
		c.keys[key] = true
	}
}

// all marks the whole copy, or its absence.
func (c *diskChange) all() { c.reset = true }

// storeOwn puts a prepared change of this node's own namespace on disk.
func (t *loop) storeOwn(tt *topicState, p *gossipstate.Pending, now time.Time) error {
	if t.r.cfg.Store == nil {
		return nil
	}
	w := store.Write{
		Topic: tt.name, Owner: t.r.self, Signed: p.Signed(), LastLife: now, Put: p.Changed(), Delete: p.Removed(),
	}
	key := diskKey{tt.name, t.r.self}
	if t.disk.changed[key] != nil { // own copy adopted from a peer: what is on disk is not what the change is against
		w.Reset, w.Put, w.Delete = true, p.Entries(), nil
	}
	return t.commitOwn(w, now)
}

// commitOwn writes to disk what is all that differs there of this node's own copy. After an error it may be there all the same, when
// the file system failed last of all: the next write must bring the whole copy.
func (t *loop) commitOwn(w store.Write, now time.Time) error {
	t.disk.fault, t.disk.faultAt = t.r.cfg.Store.Commit([]store.Write{w}), now
	if t.disk.fault == nil {
		t.disk.stamps[w.Owner] = now // on whatever topic: a start takes the latest
		delete(t.disk.changed, diskKey{w.Topic, w.Owner})
	} else {
		t.disk.dirty(w.Topic, w.Owner).all()
	}
	return t.disk.fault
}

// retryAfter is how long a node that could not store a change of its own says so, before it looks whether the disk takes
// writes again: it may be told to write nothing until then. A guess.
const retryAfter = time.Minute

// retryStore writes this node's copies once more, a while after a change of one could not be stored: that of members in any case.
func (t *loop) retryStore(now time.Time) {
	if t.disk.fault == nil || now.Sub(t.disk.faultAt) < retryAfter {
		return
	}
	t.disk.dirty(wire.Members, t.r.self).all()
	_ = t.storeOwnAnew(now) // Storage tells
}

// storeOwnAnew writes those of this node's copies that are not on disk as they are here. Before the first publication that is no fault:
// peers give them back, and it stores them.
func (t *loop) storeOwnAnew(now time.Time) error {
	if !t.me.Published {
		return nil
	}
	for _, name := range t.r.topics {
		c := t.disk.changed[diskKey{name, t.r.self}]
		if c == nil || t.disk.remains[name] != nil { // of a damaged copy, what is on disk may be all that there is
			continue
		}
		if err := t.commitOwn(t.topics[name].write(t.r.self, c, now), now); err != nil {
			t.r.counters.one(CountStoreFailed, "own")
			return err
		}
	}
	return nil
}

// raiseGeneration takes a generation above another's digest of this identity.
func (t *loop) raiseGeneration(above gossipstate.Generation) error {
	if above == math.MaxUint64 {
		return store.ErrGenerationExhausted
	}
	if t.r.cfg.Store == nil {
		t.me.Generation = max(t.me.Generation, above+1)
		return nil
	}
	if above < t.me.Generation {
		return nil
	}
	g, err := t.r.cfg.Store.NextGenerationAbove(above)
	if err != nil {
		return fmt.Errorf("taking a generation above %d: %w", above, err)
	}
	t.me.Generation = g
	return nil
}

// flush hands what changed of others to the goroutine that writes, unless it is still busy with the last batch: should that
// fail, what comes after it must not be there before it.
func (t *loop) flush() {
	if t.r.cfg.Store == nil { // nobody will ever write it
		clear(t.disk.changed)
		clear(t.disk.notes)
		return
	}
	if len(t.disk.changed)+len(t.disk.notes)+len(t.disk.awaited) == 0 || t.disk.writing {
		return
	}
	t.disk.writing = true
	t.disk.batches <- t.batch()
}

// batch takes every change as a write. Own copies stay: storeOwn writes them.
func (t *loop) batch() diskBatch {
	now := time.Now()
	batch := diskBatch{awaited: t.disk.awaited}
	t.disk.awaited = nil
	for _, n := range t.disk.notes {
		batch.notes = append(batch.notes, n)
	}
	changed := t.disk.changed
	t.disk.notes, t.disk.changed = map[noteKey]store.Note{}, map[diskKey]*diskChange{} // anew: maps never shrink
	for key, c := range changed {
		if key.owner == t.r.self {
			t.disk.changed[key] = c
			continue
		}
		heard := t.live.Heard(key.owner)
		if key.topic == wire.Members {
			t.disk.stamps[key.owner] = heard
		}
		w := t.topics[key.topic].write(key.owner, c, heard)
		if known := t.live.Known(key.owner); !known.IsZero() {
			w.Known = now.Add(-now.Sub(known)) // by the clock as it is set now
		}
		batch.writes = append(batch.writes, w)
	}
	return batch
}

// stampsPerForget is how often in the time until an owner is forgotten its last life is brought up to date on disk. A crash
// makes owners look older by that much; half the time is what makes them dormant. A guess.
const stampsPerForget = 16

// stampLives has the last life of owners written that has moved on by more than age since it was. By its own one this node knows
// after a start for how long it was away.
func (t *loop) stampLives(now time.Time, age time.Duration) {
	if t.r.cfg.Store == nil {
		return
	}
	if t.beats() && now.Sub(t.disk.stamps[t.r.self]) > age {
		c := t.disk.dirty(wire.Members, t.r.self)
		if t.commitOwn(t.members().write(t.r.self, c, now), now) != nil {
			t.r.counters.one(CountStoreFailed, "own")
		}
	}
	for _, m := range t.live.Members(now) {
		if m.Owner == t.r.self || m.Heard.Sub(t.disk.stamps[m.Owner]) <= age {
			continue
		}
		if _, _, held := t.members().state.Digest(m.Owner); held {
			t.disk.dirty(wire.Members, m.Owner)
		}
	}
	for owner := range t.disk.stamps {
		if _, _, held := t.members().state.Digest(owner); !held {
			delete(t.disk.stamps, owner)
		}
	}
}

func (tt *topicState) write(owner gossipstate.ID, c *diskChange, heard time.Time) store.Write {
	_, signed, held := tt.state.Digest(owner)
	if !held {
		return store.Write{Topic: tt.name, Owner: owner, Drop: true}
	}
	w := store.Write{Topic: tt.name, Owner: owner, Signed: signed, LastLife: heard, Reset: c.reset}
	if c.reset {
		for _, rec := range tt.state.ListOwned(owner, "") {
			w.Put = append(w.Put, *rec.Entry)
		}
		return w
	}
	for key := range c.keys {
		if rec := tt.state.GetOwned(owner, key); rec.Entry != nil {
			w.Put = append(w.Put, *rec.Entry)
		} else {
			w.Delete = append(w.Delete, key)
		}
	}
	return w
}

// persist writes batches until Run ends.
func (t *loop) persist(ctx context.Context) {
	failing := false // it is said once
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-t.disk.batches:
			err := batch.commit(t.r.cfg.Store)
			if err != nil {
				t.r.counters.one(CountStoreFailed, "others")
			}
			if err != nil && !failing {
				t.r.log.Warn("cannot write others' state to disk; trying again", "error", err)
			}
			failing = err != nil
			if t.r.do(ctx, func(t *loop) { t.written(batch, err) }) != nil {
				<-t.r.idle // then nobody else uses the table, and closeDisk tries again
				t.written(batch, err)
			}
		}
	}
}

// written follows a try to write a batch. What failed is dirty again.
func (t *loop) written(batch diskBatch, err error) {
	t.disk.writing = false
	for _, done := range batch.awaited {
		done <- err
	}
	if err == nil {
		return
	}
	for _, n := range batch.notes {
		if _, newer := t.disk.notes[noteKey{n.Topic, n.Owner}]; !newer {
			t.disk.note(n)
		}
	}
	for _, w := range batch.writes {
		t.disk.dirty(w.Topic, w.Owner).all()
	}
}

// closeDisk writes what is left. Every goroutine of the table must have ended.
func (t *loop) closeDisk() {
	if t.r.cfg.Store == nil {
		return
	}
	t.stampLives(time.Now(), time.Minute)
	var batches []diskBatch
	select {
	case batch := <-t.disk.batches: // not taken yet
		batches = append(batches, batch)
	default:
	}
	for _, batch := range append(batches, t.batch()) {
		if err := batch.commit(t.r.cfg.Store); err != nil {
			t.r.counters.one(CountStoreFailed, "others")
			t.r.log.Warn("others' state is not all on disk; it will be fetched again", "error", err)
		}
	}
}

// Storage says how this node stands with its disk.
type Storage struct {
	// Fault is why the newest change of this node's own state could not be stored: it wraps what the file system said, such as
	// syscall.ENOSPC, also for a quota that is used up. Nil when it is on disk, or without a Store. A minute later the disk is tried again.
	Fault error
}

// Storage says how this node stands with its disk.
func (r *Replica) Storage(ctx context.Context) (s Storage, err error) {
	err = r.do(ctx, func(t *loop) { s.Fault = t.disk.fault })
	return s, err
}
