package replica

// This file writes state to the store. This node's own changes are stored while the loop waits, before any peer sees them. The
// copies of other owners are signed and can be fetched again, so a separate goroutine writes them in batches, about once a second.

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// A batch is committed in pieces, because a write of the loop must wait for the transaction in progress, and with it all
	// rumors and syncs.
	pieceCount = 64        // owners in a piece; most have a few small keys
	pieceBytes = 256 << 10 // of entries, after which a piece ends: a few milliseconds of work

	// After a batch of changed entries, the next one waits 10 ms for each of them, and at most restLimit. Under heavy load a key
	// is then stored once for many of its changes. A crash loses only copies that peers send again.
	restPerEntry = 10 * time.Millisecond
	restLimit    = 5 * time.Second

	// retryAfter is how long a node reports a failed write of its own before it tests the disk again. It may get no other write in
	// that time. The test rewrites whole copies while the loop waits, so a slow one is followed by a pause of retryShare times its
	// duration, up to retryLimit. Guesses.
	retryAfter = 2 * time.Second
	retryShare = 10
	retryLimit = time.Minute

	// stampsPerForget is how often within ForgetAfter an owner's last proof of life is refreshed on disk. A crash makes owners look
	// older by one such period; they become dormant at half of ForgetAfter. Guess.
	stampsPerForget = 16
)

// persister tracks what differs between memory and the store. Only the loop may use it.
type persister struct {
	store    *store.Store // nil: state is kept in memory only
	self     gossipstate.ID
	topics   map[string]*topicState // read only
	live     *liveness.Table        // read only
	counters *counters
	await    func(write func() error) error // runs a write of this node's own state; see loop.awaitDisk

	changed map[diskKey]*diskChange
	deaths  storedDeaths
	notes   map[noteKey]store.Note       // not stored yet
	stamps  map[gossipstate.ID]time.Time // each owner's last proof of life, as stored with its copy on members
	batches chan diskBatch               // to the writing goroutine; holds one
	writing bool                         // a batch is queued or being written
	resting time.Time                    // the next batch waits until then, unless it is awaited or has notes
	awaited []chan<- error               // get the result of the next batch; each is buffered

	marks        storeMarks
	life         *lifetime.Engine // has records of its own
	storedUpTo   time.Time        // all that this node had received of others by then is on disk
	failingSince time.Time        // of the first batch that has failed since; zero if none has

	fault     error         // of the last write of this node's own state; nil if that is stored
	faultAt   time.Time     // of the last attempt
	retryTook time.Duration // the duration of the last test of the disk
}

type diskKey struct {
	topic string
	owner gossipstate.ID
}

// noteKey identifies a note. Those of the quarantine have no topic.
type noteKey diskKey

// diskChange is the difference between the stored copy of one owner and the one in memory.
type diskChange struct {
	reset   bool
	givesUp bool // it removes entries whose successors may be in the same batch
	keys    map[string]bool
}

// diskBatch is written in order: notes first, so that a forgotten owner is in quarantine before its copies are dropped.
type diskBatch struct {
	notes    []store.Note
	deaths   []byte // nil if they have not changed
	writes   []store.Write
	givingUp []store.Write // one transaction, because each may hold the successors of what another removes
	drops    []store.Write
	awaited  []chan<- error
	taken    time.Time
	fault    error // of storeLocal; nothing is written then
}

func newPersister(st *store.Store, self gossipstate.ID, topics map[string]*topicState, live *liveness.Table, c *counters,
	await func(func() error) error,
) persister {
	return persister{
		store: st, self: self, topics: topics, live: live, counters: c, await: await,
		changed: map[diskKey]*diskChange{}, notes: map[noteKey]store.Note{}, stamps: map[gossipstate.ID]time.Time{},
		batches: make(chan diskBatch, 1),
	}
}

// note adds n to the next batch.
func (d *persister) note(n store.Note) { d.notes[noteKey{n.Topic, n.Owner}] = n }

// dirty marks owner's copy on topic as changed.
func (d *persister) dirty(topic string, owner gossipstate.ID) *diskChange {
	key := diskKey{topic, owner}
	c := d.changed[key]
	if c == nil {
		c = &diskChange{keys: map[string]bool{}}
		d.changed[key] = c
	}
	return c
}

// mayLack reports whether the store may lack a change of owner's copy on topic.
func (d *persister) mayLack(topic string, owner gossipstate.ID) bool {
	return d.writing || d.changed[diskKey{topic, owner}] != nil
}

func (c *diskChange) change(result *gossipstate.Result) {
	c.reset = c.reset || result.Reset
	c.givesUp = c.givesUp || len(result.Removed) > 0
	for _, e := range result.Changed {
		c.givesUp = c.givesUp || (result.Old.Version != 0 && gossipstate.Record{Entry: e}.Withdrawn())
		c.keys[e.Key] = true
	}
	for _, key := range result.Removed {
		c.keys[key] = true
	}
}

// all marks the whole copy as changed or dropped.
func (c *diskChange) all() { c.reset = true }

// storeOwn stores a prepared change of this node's own namespace.
func (d *persister) storeOwn(topic string, p *gossipstate.Pending, now time.Time) error {
	if d.store == nil {
		return nil
	}
	w := store.Write{Topic: topic, Owner: d.self, Signed: p.Signed(), LastLife: now, Put: p.Changed(), Delete: p.Removed()}
	if d.changed[diskKey{topic, d.self}] != nil { // the change builds on a copy from a peer, not on the stored one
		w.Reset, w.Put, w.Delete = true, p.Entries(), nil
	}
	return d.commitOwn(w, now)
}

// commitOwn stores w, which must hold everything that differs in this node's own copy. A failed write may have reached the disk all
// the same, so the next one replaces the whole copy.
func (d *persister) commitOwn(w store.Write, now time.Time) error {
	d.fault, d.faultAt = nil, now
	if d.life.MustSave() {
		d.fault = d.storeLocal()
	}
	if d.fault == nil {
		d.fault = d.await(func() error { return d.commitMarked(w) })
	}
	if d.fault != nil {
		d.counters.one(CountStoreFailed, "own")
		d.dirty(w.Topic, w.Owner).all()
		return d.fault
	}
	d.stamps[w.Owner] = now // the next start takes the latest stamp of any topic
	delete(d.changed, diskKey{w.Topic, w.Owner})
	return nil
}

// retry stores this node's own copies again, retryAfter after a write of one failed. It always writes the copy on members.
func (d *persister) retry(now time.Time) {
	if d.fault == nil || now.Sub(d.faultAt) < min(max(retryAfter, retryShare*d.retryTook), retryLimit) {
		return
	}
	d.dirty(wire.Members, d.self).all()
	start := time.Now()
	_ = d.storeChangedOwn(now) // Storage reports it
	d.retryTook = time.Since(start)
}

// storeChangedOwn stores those of this node's own copies that differ from the store. The node must have published itself.
func (d *persister) storeChangedOwn(now time.Time) error {
	for _, name := range slices.Sorted(maps.Keys(d.topics)) {
		tt, c := d.topics[name], d.changed[diskKey{name, d.self}]
		if c == nil || tt.salvaged != nil { // the damaged copy on disk may be the only one
			continue
		}
		if err := d.commitOwn(tt.write(d.self, c, now), now); err != nil {
			return err
		}
	}
	return nil
}

// flush hands the changed copies of other owners to the writing goroutine. It does nothing while a batch is in progress: if that one
// fails, later changes must not be stored before it.
func (d *persister) flush(now time.Time) {
	if d.store == nil {
		clear(d.changed)
		clear(d.notes)
		d.storedUpTo = now
		return
	}
	fault := d.storeLocal()
	if d.writing {
		return
	}
	if len(d.changed)+len(d.notes)+len(d.awaited) == 0 && !d.deaths.changed {
		d.storedUpTo = now
		return
	}
	if len(d.notes)+len(d.awaited) == 0 && !d.deaths.changed && now.Before(d.resting) {
		return
	}
	batch, changes := d.batch(now), 0
	batch.fault = fault
	for _, w := range slices.Concat(batch.writes, batch.givingUp) {
		if !w.Reset {
			changes += len(w.Put)
		}
	}
	d.writing, d.resting = true, now.Add(min(time.Duration(changes)*restPerEntry, restLimit))
	d.batches <- batch
}

// batch takes all notes and all changes of other owners.
func (d *persister) batch(now time.Time) diskBatch {
	batch := diskBatch{taken: now, awaited: d.awaited, notes: slices.Collect(maps.Values(d.notes)), deaths: d.deaths.takeChange(d.live)}
	changed := d.changed
	d.awaited, d.notes, d.changed = nil, map[noteKey]store.Note{}, map[diskKey]*diskChange{} // new maps, since maps never shrink
	for key, c := range changed {
		if key.owner == d.self {
			d.changed[key] = c
			continue
		}
		heard := d.live.Heard(key.owner)
		if key.topic == wire.Members {
			d.stamps[key.owner] = heard
		}
		w := d.topics[key.topic].write(key.owner, c, heard)
		if known := d.live.Known(key.owner); !known.IsZero() {
			w.Known = now.Add(-now.Sub(known)) // by the wall clock as it is set now
		}
		switch {
		case w.Drop:
			batch.drops = append(batch.drops, w)
		case c.givesUp && key.topic != wire.Members:
			batch.givingUp = append(batch.givingUp, w)
		default:
			batch.writes = append(batch.writes, w)
		}
	}
	return batch
}

// written records the result of a batch. What failed is marked as changed again.
func (d *persister) written(batch diskBatch, err error) {
	d.writing = false
	for _, done := range batch.awaited {
		done <- err
	}
	if err == nil {
		d.storedUpTo, d.failingSince = batch.taken, time.Time{}
		return
	}
	d.failingSince = cmp.Or(d.failingSince, batch.taken)
	d.deaths.changed = d.deaths.changed || batch.deaths != nil
	for _, n := range batch.notes {
		if _, newer := d.notes[noteKey{n.Topic, n.Owner}]; !newer {
			d.note(n)
		}
	}
	for _, w := range slices.Concat(batch.writes, batch.givingUp, batch.drops) {
		d.dirty(w.Topic, w.Owner).all()
	}
	for _, w := range batch.givingUp {
		d.dirty(w.Topic, w.Owner).givesUp = true
	}
}

// stampLives refreshes the stored proofs of life that lag by more than age. This node's own is refreshed only while it sends beats;
// after a start it shows how long the node was down.
func (d *persister) stampLives(now time.Time, age time.Duration, beating bool) {
	if d.store == nil {
		return
	}
	members := d.topics[wire.Members]
	if beating && now.Sub(d.stamps[d.self]) > age {
		_ = d.commitOwn(members.write(d.self, d.dirty(wire.Members, d.self), now), now) // Storage reports it
	}
	for _, m := range d.live.Members(now) {
		if _, _, held := members.state.Digest(m.Owner); held && m.Owner != d.self && m.Heard.Sub(d.stamps[m.Owner]) > age {
			d.dirty(wire.Members, m.Owner)
		}
	}
	maps.DeleteFunc(d.stamps, func(owner gossipstate.ID, _ time.Time) bool {
		_, _, held := members.state.Digest(owner)
		return !held
	})
}

// close stores what is left. All other goroutines of the replica must have ended.
func (d *persister) close(now time.Time, beating bool, log *slog.Logger) {
	if d.store == nil {
		return
	}
	d.stampLives(now, time.Minute, beating)
	last := d.batch(now)
	last.fault = d.storeLocal()
	var batches []diskBatch
	select {
	case batch := <-d.batches: // the writing goroutine never took it
		batches = append(batches, batch)
	default:
	}
	for _, batch := range append(batches, last) {
		if err := batch.commit(d.store); err != nil {
			d.counters.one(CountStoreFailed, "others")
			log.Warn("some state of other nodes could not be stored; it will be fetched again", "error", err)
		}
	}
}

// write returns the store.Write that applies c to the stored copy of owner.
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
	w.Put = make([]wire.Entry, 0, len(c.keys))
	for key := range c.keys {
		if rec := tt.state.GetOwned(owner, key); rec.Entry != nil {
			w.Put = append(w.Put, *rec.Entry)
		} else {
			w.Delete = append(w.Delete, key)
		}
	}
	return w
}

func (b diskBatch) commit(st *store.Store) error {
	if b.fault != nil {
		return b.fault
	}
	for notes := range slices.Chunk(b.notes, pieceCount) {
		if err := st.CommitNotes(notes); err != nil {
			return err
		}
	}
	if b.deaths != nil {
		if err := st.SetLocal(deathsRecord, b.deaths); err != nil {
			return err
		}
	}
	if err := commitInPieces(st, b.writes); err != nil {
		return err
	}
	if len(b.givingUp) > 0 {
		if err := st.Commit(b.givingUp); err != nil {
			return err
		}
	}
	return commitInPieces(st, b.drops)
}

func commitInPieces(st *store.Store, writes []store.Write) error {
	for len(writes) > 0 {
		n := pieceOf(writes)
		if err := st.Commit(writes[:n]); err != nil {
			return err
		}
		writes = writes[n:]
	}
	return nil
}

// pieceOf returns how many of writes are committed together: at least one.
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

// persist is the goroutine that writes the batches of d until Run ends.
func (r *Replica) persist(ctx context.Context, d *persister) {
	failing := false // only the first failure of a series is logged
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-d.batches:
			err := batch.commit(r.cfg.Store)
			if err != nil {
				r.counters.one(CountStoreFailed, "others")
			}
			if err != nil && !failing {
				r.log.Warn("cannot store the state of other nodes; retrying", "error", err)
			}
			failing = err != nil
			if r.do(ctx, func(*loop) {
				if d.written(batch, err); len(d.awaited) > 0 {
					d.flush(time.Now())
				}
			}) != nil {
				<-r.idle // the loop has ended, so d is free to use; close retries what failed
				d.written(batch, err)
			}
		}
	}
}

// Storage describes the state of this node's store.
type Storage struct {
	// Fault is why the last change of this node's own state could not be stored. It wraps the error of the file system, such as
	// syscall.ENOSPC, which also stands for an exhausted disk quota. It is nil after a successful write, and without a Store. The
	// node tests the disk again every few seconds.
	Fault error
}

// Storage returns the state of this node's store.
func (r *Replica) Storage(ctx context.Context) (s Storage, err error) {
	err = r.do(ctx, func(t *loop) { s.Fault = t.disk.fault })
	return s, err
}
