package worker

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

const (
	flushPause = 50 * time.Millisecond // minimum interval between commits, so that tiny cells do not cause a flood
	thinAfter  = time.Minute           // delay after the submitter's end record, by which all nodes should have it; guess
)

// own is what this node publishes as a worker about one job.
type own struct {
	hasLease  bool
	lease     board.Lease
	segments  []board.RangeSet // of done cells; only the last one still grows
	found     []nonce.Result
	unwritten bool        // found has results that the next commit must add
	ended     bool        // it says how the job ended, which is this node's own
	full      bool        // the limit on results or segments is reached, so this node stops working on the job
	told      time.Time   // when the submitter's end record arrived; zero until then
	thin      bool        // only duplicate cells are still published; see thinOut
	held      nonce.Cause // Paused or Refused if the operator said so
	stuck     time.Time   // since when no worker can confirm cells of this node's own job; see waive
	meter     meter
	usage     usage // a search has only its typical time
	lane      lane

	round    uint64 // of the exec job, to which health and the lease belong
	health   health
	died     board.RangeSet // cells that an earlier process was running, until the journal has their failures
	obsolete time.Time      // since when the journal of the finished job is not needed; zero if it is
	retired  nonce.ID       // the owner for whose retirement draft was made

	draft     *draft    // nil if there is none
	published int       // pages of the outcome record that may be in the state while there is a draft
	recordDue time.Time // when to record how this node's job has ended; zero if it needs no record
	dropDue   time.Time // when its superseded outcome record is deleted

	recordsUntil time.Time // until when nodes that have not seen the submitter go may need this worker's records
	noticeUntil  time.Time // until when the status says that this node has removed its job; zero if it has not

	written map[board.Key]bool // by this process: their changes in the state are echoes
	loaded  time.Time          // when a key of an earlier process last arrived; zero: none has
}

// outbox holds the writes that have not been committed yet.
type outbox struct {
	pending      map[string]pending
	sending      map[string]uint64 // revisions of the commit in progress; nil if there is none
	revision     uint64
	urgent       bool // a pending write must not be delayed
	participants int  // the more workers take part, the longer a report may wait
	last         time.Time
	failures     int
	retryAt      time.Time
	released     []chan struct{}         // closed when nothing is pending
	awaited      map[string][]chan error // each gets one value when its key is no longer pending

	parked   map[string]pending // see park
	unparkAt time.Time

	quietUntil time.Time // see quietStart
	resultAt   time.Time // see staggerResult
	since      time.Time // when the oldest write of the next commit was made, or earlier

	batches chan []Write // capacity 1, with at most one batch in progress, so the loop never blocks
	results chan error
}

type pending struct {
	key      board.Key
	write    Write
	revision uint64
	result   bool // write contains results
	attached bool // write belongs to an attached job
}

func newOutbox() outbox {
	return outbox{
		pending: make(map[string]pending), awaited: make(map[string][]chan error), batches: make(chan []Write, 1), results: make(chan error),
		parked: make(map[string]pending),
	}
}

// put commits batches one at a time until ctx is done.
func (l *loop) put(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-l.batches:
			select {
			case l.results <- l.state.Put(ctx, batch...):
			case <-ctx.Done():
				return
			}
		}
	}
}

// write sets this node's key k to value, or deletes it if value is nil. The board is updated immediately, and the State
// with the next commit.
func (l *loop) write(k board.Key, value []byte, urgent bool, now time.Time) {
	o := l.own[k.Job]
	if o.written == nil {
		o.written = make(map[board.Key]bool)
	}
	o.written[k] = true
	l.enqueue(k, value, urgent, now)
}

// enqueue gives a write to the board and to the outbox.
func (l *loop) enqueue(k board.Key, value []byte, urgent bool, now time.Time) {
	key := k.String()
	l.apply(l.cfg.Self, key, value, now)
	w := Write{Key: key, Value: value, Delete: value == nil}
	if value != nil {
		w.ContentType = board.ContentType
	}
	if len(l.pending) == 0 {
		l.since = now
	}
	l.revision++
	delete(l.parked, key)
	l.pending[key] = pending{key: k, write: w, revision: l.revision, result: k.Part == board.PartFound && value != nil, attached: l.board.Attached(k.Job)}
	l.urgent = l.urgent || urgent
}

// flush starts the next commit when it is due.
func (l *loop) flush(now time.Time) {
	if at, ok := l.commitAt(now); !ok || at.After(now) {
		return
	}
	for id, o := range l.own {
		l.writeFound(id, o, now)
	}
	keys := l.next()
	l.since = now
	l.sending = make(map[string]uint64, len(keys))
	batch := make([]Write, 0, len(keys))
	for _, key := range keys {
		l.sending[key] = l.pending[key].revision
		batch = append(batch, l.pending[key].write)
	}
	l.urgent = len(keys) < len(l.pending)
	l.batches <- batch
}

// commitAt returns when the next commit is due. ok is false if there is nothing to write or a commit is in progress.
func (l *loop) commitAt(now time.Time) (at time.Time, ok bool) {
	switch {
	case len(l.pending) == 0 || l.sending != nil:
		return time.Time{}, false
	case l.failures > 0:
		return l.retryAt, true
	case l.leaving:
		return now, true
	case l.quietEnd().After(now):
		return l.quietEnd(), true
	case l.urgent:
		return l.last.Add(flushPause), true
	}
	return l.last.Add(board.Cadence(l.participants)), true
}

// next returns the keys of the next commit, normally all pending ones. After every second failure it returns only the results, if there
// are any: all keys together may exceed the quota, and the results matter most.
func (l *loop) next() []string {
	keys := slices.Sorted(maps.Keys(l.pending))
	if l.failures%2 == 1 {
		if results := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !l.pending[key].result }); len(results) > 0 {
			return results
		}
	}
	return keys
}

// onPut handles the result of a commit. Writes that failed, or were superseded in the meantime, stay pending.
func (l *loop) onPut(err error, now time.Time) {
	l.last = now
	l.draftsPut(err, now)
	if err != nil {
		l.putFails.Add(1)
		if l.failures == 0 && len(l.parked) == 0 {
			l.log.Warn("writing the job keys failed; scanning continues and the write will be retried", "err", err)
		}
		l.retryAt = now.Add(backoff(l.failures))
		l.failures++
		l.park(err, now)
		l.sending = nil
		l.settleRelease()
		return
	}
	l.puts.Add(1)
	l.failures = 0
	l.leasesCommitted(now)
	for key, revision := range l.sending {
		if l.pending[key].revision == revision {
			delete(l.pending, key)
			delete(l.parked, key)
			l.endWaits(key, nil)
		}
	}
	l.sending = nil
	l.settleRelease()
}

func (l *loop) settleRelease() {
	if len(l.pending) > 0 || l.sending != nil {
		return
	}
	for _, c := range l.released {
		close(c)
	}
	l.released = nil
}

// release permanently withdraws every lease. done is closed when nothing is left to write.
func (l *loop) release(done chan struct{}) {
	now := time.Now()
	l.leaving = true
	l.publishDrafts(now)
	for _, id := range l.jobsTouched() {
		l.leave(id, now)
	}
	l.released = append(l.released, done)
	l.settleRelease()
}

func (l *loop) endWaits(key string, err error) {
	for _, done := range l.awaited[key] {
		done <- err
	}
	delete(l.awaited, key)
}

// afterCommit sends nil to done once the pending write of k, if there is one, is committed, or an error if it is given up. done must
// have room for that.
func (l *loop) afterCommit(k board.Key, done chan error) {
	if _, ok := l.pending[k.String()]; !ok {
		done <- nil
		return
	}
	l.awaited[k.String()] = append(l.awaited[k.String()], done)
}

func (o *own) addToLease(c board.Cell) {
	o.lease.Cells = o.lease.Cells.Union(board.Single(c.Index))
	if c.Repeat {
		o.lease.Repeats = o.lease.Repeats.Union(board.Single(c.Index))
	}
}

// take leases cells and queues them for scanning.
func (l *loop) take(id nonce.JobID, def *nonce.Job, cells []board.Cell, now time.Time) {
	o := l.ownOf(id)
	s := &search{job: id, def: def, problem: l.board.Problem(id), meter: &o.meter, lane: &o.lane}
	if p := l.board.ShareProblem(id); p != nil {
		s.problem, s.shareTarget = p, def.ShareTarget()
	}
	if series := l.seriesOf(id); series != nil {
		s.lane, s.series = &series.lane, &series.meter
		series.meter.sample(now)
	}
	if !o.hasLease {
		s.started = sync.OnceFunc(func() { l.log.Debug("searching a job", "job", id, "name", def.Name) })
	}
	o.lease.Load = 0 // see announceLoad
	o.meter.sample(now)
	l.total.sample(now)
	for _, c := range cells {
		o.addToLease(c)
		if c.Losses > 0 {
			l.taken.Add(1)
		}
		l.scanner.add(s, c)
	}
	l.writeLease(id, o, true, now)
}

// finish marks a cell as done. The write is urgent only for the last cell of a lease.
func (l *loop) finish(id nonce.JobID, o *own, cell uint64, shares []uint64, now time.Time) {
	l.writeFound(id, o, now)
	n := max(len(o.segments)-1, 0)
	last := l.board.Segment(l.cfg.Self, board.Key{Job: id, Part: board.PartDone, Segment: n})
	alone := board.Segment{Cells: board.Single(cell), Results: len(o.found), HasShares: l.board.ShareProblem(id) != nil, Shares: shares}
	grown := alone
	if len(o.segments) > 0 {
		grown.Cells = o.segments[n].Union(alone.Cells)
		grown.Shares = slices.Compact(slices.Sorted(slices.Values(slices.Concat(last.Shares, shares))))
	}
	value := board.EncodeDone(grown)
	// Cells that an earlier version finished without shares must not lower this node's total.
	if len(value) > board.MaxSegment || !last.Cells.Empty() && last.HasShares != alone.HasShares {
		n, grown, value = n+1, alone, board.EncodeDone(alone)
	}
	if n == board.MaxSegments {
		l.stopFull(id, o, now)
		return
	}
	o.segments = append(o.segments[:n], grown.Cells)
	l.write(board.Key{Job: id, Part: board.PartDone, Segment: n}, value, false, now)
	l.drop(id, []uint64{cell}, now)
	if n == board.MaxSegments-1 && len(value) > board.MaxSegment/2 {
		l.stopFull(id, o, now)
	}
}

// hit records a result, even if another worker has taken over the cell.
func (l *loop) hit(id nonce.JobID, o *own, e event, now time.Time) {
	if slices.ContainsFunc(o.found, func(r nonce.Result) bool { return r.Nonce == e.hit.Nonce }) {
		return
	}
	if len(o.found) >= nonce.MaxResults {
		l.stopFull(id, o, now)
		return
	}
	e.hit.Worker = l.cfg.Self
	o.found = append(o.found, e.hit)
	l.found.Add(1)
	l.staggerResult(id, o, now)
	l.log.Info("found a result", "job", id, "nonce", e.hit.Nonce, "hash", e.hit.Hash)
	o.unwritten = true
	// Each write encodes and verifies all results, so those that arrive before the same commit are written together.
	if key := (board.Key{Job: id, Part: board.PartFound}).String(); l.pending[key].revision == l.sending[key] {
		l.writeFound(id, o, now)
	}
}

// writeFound writes the results of a search if some are not written yet.
func (l *loop) writeFound(id nonce.JobID, o *own, now time.Time) {
	if o.unwritten {
		o.unwritten = false
		l.write(board.Key{Job: id, Part: board.PartFound}, board.EncodeFound(o.found), true, now)
	}
}

// stopFull stops work on a job in which this node has reached its limit of records. Other workers do the rest.
func (l *loop) stopFull(id nonce.JobID, o *own, now time.Time) {
	if !o.full {
		l.log.Warn("this node reached its limit of results or finished cells and stops working on the job", "job", id)
	}
	o.full = true
	l.leave(id, now)
}

// drop removes cells from the lease and stops scanning them. An empty lease is published urgently, because it requests
// more work.
func (l *loop) drop(id nonce.JobID, cells []uint64, now time.Time) {
	o := l.own[id]
	l.scanner.drop(func(t *task) bool { return t.job == id && slices.Contains(cells, t.cell) })
	for _, c := range cells {
		o.lease.Cells = o.lease.Cells.Subtract(board.Single(c))
		o.lease.Repeats = o.lease.Repeats.Subtract(board.Single(c))
		o.lease.Lost = o.lease.Lost.Subtract(board.Single(c))
		o.lease.Program.Queued = o.lease.Program.Queued.Subtract(board.Single(c))
	}
	l.writeLease(id, o, o.lease.Cells.Empty(), now)
}

// leave releases this node's cells of a job. Its lost cells stay published, because they count towards failing a cell.
func (l *loop) leave(id nonce.JobID, now time.Time) {
	o := l.own[id]
	l.scanner.drop(func(t *task) bool { return t.job == id })
	busy := !o.lease.Cells.Empty()
	o.lease.Cells, o.lease.Repeats, o.lease.Program.Queued = board.RangeSet{}, board.RangeSet{}, board.RangeSet{}
	switch {
	case o.hasLease && o.lease.Lost.Empty() && o.lease.Program.Failures[0].Empty():
		o.hasLease = false
		l.write(board.Key{Job: id, Part: board.PartLease}, nil, true, now)
	case busy:
		l.writeLease(id, o, true, now)
	}
}

// withdraw deletes this node's records for a job that no longer has a definition.
func (l *loop) withdraw(id nonce.JobID, now time.Time) {
	o := l.own[id]
	if now.Before(o.recordsUntil) && !l.board.Hidden(id) {
		l.leave(id, now)
		return
	}
	l.takeBack(id, now)
	l.deleteObsolete(id, now)
	l.unsay(id, board.PartWaiver, now)
	if o.ended {
		o.ended = false
		l.write(board.Key{Job: id, Part: board.PartEnd}, nil, false, now)
	}
	if now.Before(o.noticeUntil) {
		return
	}
	l.unsay(id, board.PartStatus, now)
	if s := l.board.OutcomeStatus(id, l.cfg.Self); s.Counts || s.Recorded && o.draft != nil {
		return // the job outlives its submitter
	}
	l.dropOutcome(id, now)
	delete(l.own, id)
}

// takeBack deletes all records that this node has published as a worker on a job.
func (l *loop) takeBack(id nonce.JobID, now time.Time) {
	o := l.own[id]
	o.lease.Lost, o.lease.Program = board.RangeSet{}, board.ProgramLease{}
	l.leave(id, now)
	for n := range o.segments {
		l.write(board.Key{Job: id, Part: board.PartDone, Segment: n}, nil, false, now)
	}
	if len(o.found) > 0 {
		l.write(board.Key{Job: id, Part: board.PartFound}, nil, false, now)
	}
	o.segments, o.found, o.unwritten = nil, nil, false
}

// thinOut deletes this node's records of a finished job that the submitter's end record repeats. Otherwise finished jobs would fill the
// node's quota.
func (l *loop) thinOut(id nonce.JobID, now time.Time) {
	o := l.own[id]
	if l.thinJournal(id, now); o.thin || !o.told.IsZero() && now.Sub(o.told) < thinAfter {
		return
	}
	twice, ok := l.board.Rest(id, l.cfg.Self)
	if !ok {
		return
	}
	if o.told.IsZero() {
		o.told = now
	}
	if now.Sub(o.told) < thinAfter {
		return
	}
	l.takeBack(id, now)
	if !twice.Empty() {
		o.segments = []board.RangeSet{twice}
		l.write(board.Key{Job: id, Part: board.PartDone}, board.EncodeDone(board.Segment{Cells: twice}), false, now)
	}
	o.thin = true
}

// keep publishes the end record of a job that this node submitted, so that the job stays finished when its workers are forgotten.
func (l *loop) keep(id nonce.JobID, now time.Time) {
	if !l.changed[id] {
		return
	}
	end, ok := l.board.End(id, l.cfg.Self)
	if !ok {
		return
	}
	l.ownOf(id).ended = true
	l.write(board.Key{Job: id, Part: board.PartEnd}, board.EncodeEnd(end), true, now)
}

func (l *loop) writeLease(id nonce.JobID, o *own, urgent bool, now time.Time) {
	o.hasLease = true
	if s := l.seriesOf(id); s != nil {
		o.lease.Rate = uint64(s.meter.rate(now))
	}
	l.write(board.Key{Job: id, Part: board.PartLease}, board.EncodeLease(o.lease), urgent, now)
}
