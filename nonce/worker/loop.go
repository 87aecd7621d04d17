package worker

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

const (
	tick        = time.Second           // interval at which running jobs are checked for rates and stalled workers
	retryAssign = 50 * time.Millisecond // minimum delay before asking for cells again; 1 ms per worker if that is more
	orphanAfter = time.Hour             // how long this node keeps its records of an undefined job; guess
	drain       = 256                   // maximum number of changes applied in one batch
	minWait     = time.Millisecond      // minimum idle sleep, so that a bug cannot cause a busy loop
	planShare   = 9                     // the next plan waits this multiple of the last one's duration, since peers may cause constant changes
	planPause   = 10 * time.Second      // limit on that wait, since the process may have been suspended during a plan
)

// loop is the goroutine that owns the board and all that this node publishes about its work.
type loop struct {
	*Pool
	board   *board.Board
	synced  bool   // the first snapshot is complete
	waiting []call // calls deferred until synced
	leaving bool   // Release was called

	own      map[nonce.JobID]*own
	running  map[nonce.JobID]*run // jobs seen running, kept to report their end once and to measure their rate
	canceled map[nonce.JobID]bool // withdrawn by this node, and not yet seen to be in the state
	watchers map[chan struct{}]nonce.JobID
	news     map[nonce.JobID]bool // jobs whose watchers must be notified
	changed  map[nonce.JobID]bool // jobs whose keys have changed since settle last examined them

	stale    bool      // the board or the set of live workers has changed since the last plan
	planAt   time.Time // earliest time of the next plan
	assignAt time.Time // earliest time of the next request for cells
	tickAt   time.Time // zero if no job is running
	sampleAt time.Time // earliest time of the next rate sample

	offered []string      // see offerFinished
	offers  chan []string // holds the newest list until it is passed on

	untrusted *rate.Limiter // of answers to untrusted submitters

	series     map[nonce.ID]*series // by submitter
	client     client
	collectors map[chan struct{}]bool // of AwaitAttached

	staff staff
	runs  runs
	outbox
}

func newLoop(p *Pool) *loop {
	return &loop{
		Pool:     p,
		board:    board.NewBoard(p.cfg.Kinds),
		own:      make(map[nonce.JobID]*own),
		running:  make(map[nonce.JobID]*run),
		canceled: make(map[nonce.JobID]bool),
		watchers: make(map[chan struct{}]nonce.JobID),
		news:     make(map[nonce.JobID]bool),
		changed:  make(map[nonce.JobID]bool),
		offers:   make(chan []string, 1),
		runs:     newRuns(),
		outbox:   newOutbox(),

		series:     make(map[nonce.ID]*series),
		collectors: make(map[chan struct{}]bool),

		untrusted: rate.NewLimiter(rate.Every(untrustedEvery), maxUntrusted),
	}
}

func (l *loop) run(ctx context.Context) {
	timer := time.NewTimer(math.MaxInt64)
	defer timer.Stop()
	defer l.endDrains()
	for {
		l.adjustStaff(ctx)
		select {
		case <-ctx.Done():
			return
		case f := <-l.changes:
			l.takeAll(f)
		case e := <-l.scanner.events:
			l.onEvent(e)
		case <-l.scanner.low:
			l.assignAt, l.stale = time.Time{}, true
		case r := <-l.runs.returned:
			l.onRun(r, time.Now())
		case c := <-l.calls:
			l.onCall(c)
		case <-l.hints:
			l.assignAt, l.stale = time.Time{}, true
		case err := <-l.results:
			l.onPut(err, time.Now())
		case <-timer.C:
		}
		now := time.Now()
		l.plan(now)
		l.startRuns(now)
		l.reportIdle()
		l.tell()
		l.flush(now)
		timer.Reset(l.idleFor(now))
	}
}

// idleFor returns how long the loop may sleep if no event arrives.
func (l *loop) idleFor(now time.Time) time.Duration {
	next := time.Duration(math.MaxInt64)
	if !l.tickAt.IsZero() {
		next = min(next, l.tickAt.Sub(now))
	}
	if l.stale {
		next = min(next, l.assignAt.Sub(now))
	}
	next = max(next, l.planAt.Sub(now))
	if at, ok := l.commitAt(now); ok {
		next = min(next, at.Sub(now))
	}
	if r := l.nextRun(); r != nil {
		next = min(next, r.startAt.Sub(now))
	}
	return max(next, minWait)
}

// wakeAt makes the loop plan again at the given time, unless it does so earlier or the time is zero.
func (l *loop) wakeAt(at time.Time) {
	if !at.IsZero() && (l.tickAt.IsZero() || at.Before(l.tickAt)) {
		l.tickAt = at
	}
}

// takeAll applies f and up to drain further queued changes, because planning once for many changes is cheaper.
func (l *loop) takeAll(f feed) {
	l.board.SetContact(l.cfg.Contact())
	now := time.Now()
	l.onFeed(f, now)
	for range drain {
		select {
		case f := <-l.changes:
			l.onFeed(f, now)
		default:
			return
		}
	}
}

func (l *loop) onFeed(f feed, now time.Time) {
	if f.change.Synced {
		l.board.BeginSnapshot()
		for _, c := range f.snapshot {
			l.onFeed(feed{change: c}, now)
		}
		l.board.EndSnapshot(l.cfg.Self, now)
		l.stale = true
		if !l.synced {
			l.synced = true
			l.client.until = now.Add(attachLease)
			l.resume(now)
			for _, c := range l.waiting {
				c.fn(l)
			}
			l.waiting = nil
		}
		return
	}
	c := f.change
	k, err := board.ParseKey(c.Key)
	mine := err == nil && c.Owner == l.cfg.Self && l.synced
	if mine && l.echo(k, c.Deleted) {
		return
	}
	if err == nil && c.Deleted && c.Owner != l.cfg.Self {
		l.beforeDeletion(k, c, now)
	}
	value := c.Value
	if c.Deleted {
		value = nil
	} else if value == nil {
		value = []byte{}
	}
	l.apply(c.Owner, c.Key, value, now)
	if mine {
		l.recovered(k, c.Deleted, now)
	}
}

// echo reports whether a change of this node's key k repeats a write of this process. The board has that write already, and
// perhaps a newer one.
func (l *loop) echo(k board.Key, deleted bool) bool {
	switch {
	case k.Part != board.PartDefinition:
		o := l.own[k.Job]
		return o != nil && o.written[k]
	case deleted:
		delete(l.canceled, k.Job)
		return false
	}
	return l.canceled[k.Job]
}

// apply passes one value to the board, and updates the counters if the board rejects it.
func (l *loop) apply(owner nonce.ID, key string, value []byte, now time.Time) {
	change, err := l.board.Apply(owner, key, value, now)
	if err != nil {
		refused := l.board.Refused()
		l.refused.Store(&refused)
	}
	if change.Changed {
		l.stale = true
		l.news[change.Job], l.changed[change.Job] = true, true
	}
	if change.Changed && err == nil {
		l.followSeries(owner, change, value, now)
	}
}

// applyOwn applies to the board the job definitions that this node has just written.
func (l *loop) applyOwn(writes []Write) {
	now := time.Now()
	for _, w := range writes {
		if k, err := board.ParseKey(w.Key); err == nil && w.Delete && l.board.Problem(k.Job) != nil { // otherwise Watch has already delivered the deletion
			l.canceled[k.Job] = true
		}
		l.apply(l.cfg.Self, w.Key, w.Value, now)
	}
}

func (l *loop) onCall(c call) {
	l.board.SetContact(l.cfg.Contact())
	if l.synced || c.early {
		c.fn(l)
		return
	}
	l.waiting = append(l.waiting, c)
}

func (l *loop) onEvent(e event) {
	now := time.Now()
	id := e.task.job
	o := l.own[id]
	if o == nil || l.board.Problem(id) == nil {
		return // the job was withdrawn in the meantime
	}
	if !e.end {
		l.hit(id, o, e, now)
		return
	}
	if !o.lease.Cells.Contains(e.task.cell) {
		return // the cell was given up in the meantime
	}
	l.cells.Add(1)
	o.usage.observe(e.task.took / time.Duration(l.cfg.Threads))
	l.finish(id, o, e.task.cell, e.shares, now)
}

// tell wakes the watchers of the jobs that have changed.
func (l *loop) tell() {
	if len(l.news) == 0 {
		return
	}
	for w, id := range l.watchers {
		if l.news[id] {
			select {
			case w <- struct{}{}:
			default:
			}
		}
	}
	clear(l.news)
}

// plan updates the cells that this node scans to match the board and the live workers.
func (l *loop) plan(now time.Time) {
	if !l.synced || now.Before(l.planAt) {
		return
	}
	ticking := !l.tickAt.IsZero() && !now.Before(l.tickAt)
	if !l.stale && !ticking {
		return
	}
	workers := l.cfg.Workers()
	l.participants = len(workers)
	l.board.SetContact(l.cfg.Contact())
	l.expireClient(now)
	running := l.settle(workers, now)
	l.wakeCollectors(now)
	l.tickAt = time.Time{}
	if len(running) > 0 || len(l.series) > 0 || l.noticesRemoval() {
		l.tickAt = now.Add(tick)
	}
	l.wakeForOutcomes(now)
	l.retryParked(now)
	if !now.Before(l.sampleAt) {
		l.sampleAt = now.Add(tick)
		l.sample(workers, now)
	}
	for _, id := range running {
		l.answer(id, now)
		l.joinRound(id, now)
		l.waive(id, workers, now)
		l.reportLastCells(id, workers, now)
	}
	l.declineUnknown(now)
	skipped := false
	if l.cfg.Enabled && !l.leaving && has(workers, l.cfg.Self) {
		l.surrender(workers, now)
		l.planRuns(running, workers, now)
		skipped = l.refill(running, workers, now)
	}
	l.stale = skipped
	finished := l.ownFinished(workers, now)
	l.trimFinished(finished, now)
	l.offerFinished(finished)
	ended := time.Now()
	l.planAt = ended.Add(min(planShare*ended.Sub(now), planPause))
}

// sample records the current progress for the rate meters.
func (l *loop) sample(workers []nonce.Worker, now time.Time) {
	l.total.sample(now)
	l.maintainSeries(workers, now)
	for _, o := range l.own {
		o.meter.sample(now)
	}
	for id, p := range l.running {
		job, _ := l.board.Progress(id, workers, now)
		p.sample(job.Done, job.Workers > 0, now)
		p.sampleWorkers(l.board.Reported(id), now)
	}
}

// settle stops this node's work on jobs that have ended, and returns the running jobs in order.
func (l *loop) settle(workers []nonce.Worker, now time.Time) (running []nonce.JobID) {
	known := make(map[nonce.JobID]bool)
	for _, id := range l.board.Jobs() {
		known[id] = true
		state := l.board.State(id, workers, now)
		if !state.Over() {
			l.recordEnd(id, state, now)
			running = append(running, id)
			if l.running[id] == nil {
				l.running[id] = &run{}
			}
			continue
		}
		if l.running[id] != nil {
			delete(l.running, id)
			l.news[id] = true
			if !l.board.Attached(id) {
				l.log.Info("job has ended", "job", id, "state", state)
			}
		}
		l.keep(id, now)
		l.recordEnd(id, state, now)
	}
	clear(l.changed)
	maps.DeleteFunc(l.running, func(id nonce.JobID, _ *run) bool { return !known[id] })
	for _, id := range l.jobsTouched() {
		l.settleOutcome(id, now)
		_, _, defined := l.board.Job(id)
		switch {
		case l.lacksKind(id): // a later process may have the kind again, and then needs the records
		case (known[id] || l.board.Attached(id)) && !defined, !known[id] && now.Sub(l.own[id].loaded) >= orphanAfter:
			l.withdraw(id, now)
		case known[id] && !slices.Contains(running, id):
			l.leave(id, now)
			l.unsay(id, board.PartStatus, now)
			l.thinOut(id, now)
		}
	}
	return running
}

// surrender stops scanning leased cells on which another worker has priority.
func (l *loop) surrender(workers []nonce.Worker, now time.Time) {
	for _, id := range l.jobsTouched() {
		if l.own[id].lease.Cells.Empty() {
			continue
		}
		if cells := l.board.Surrender(id, l.cfg.Self, workers, now); len(cells) > 0 {
			l.given.Add(uint64(len(cells)))
			l.drop(id, cells, now)
		}
	}
}

// ownOf returns what this node publishes about a job, which may be nothing yet.
func (l *loop) ownOf(id nonce.JobID) *own {
	if l.own[id] == nil {
		l.own[id] = &own{}
	}
	return l.own[id]
}

// jobsTouched returns the sorted IDs of the jobs for which this node has published records.
func (l *loop) jobsTouched() []nonce.JobID {
	return slices.SortedFunc(maps.Keys(l.own), nonce.JobID.Compare)
}

// progress returns a job as callers see it, or false if it is unknown or removed.
func (l *loop) progress(id nonce.JobID) (nonce.Progress, bool) {
	if l.board.Hidden(id) {
		return nonce.Progress{}, false
	}
	now := time.Now()
	p, ok := l.board.Progress(id, l.cfg.Workers(), now)
	if p.Waiting.Cause == nonce.NoWorkers && l.cfg.Enabled && !l.leaving {
		p.Waiting = nonce.Waiting{} // this node has just started and is about to be listed as a worker
	}
	if p.Exec.Sealed != "" {
		p.Exec.Stderr = l.cfg.opener(p.Submitter)(p.Exec.Sealed, p.Exec.ErrorBy)
	}
	if o := l.own[id]; o != nil {
		p.Rate = o.meter.rate(now)
	}
	if all := l.running[id]; all != nil && !p.State.Over() {
		p.NetworkRate = max(all.rate(p.Done, now), p.Rate) // this node's own rate is known before its first cell is done
	}
	return p, ok
}

// finished returns this node's finished jobs that the next submission evicts. full reports that the limit is reached even without them.
func (l *loop) finished() (old []nonce.JobID, full bool) {
	workers, now := l.cfg.Workers(), time.Now()
	defined := 0
	for _, id := range l.board.Jobs() { // oldest first
		if _, submitter, ok := l.board.Job(id); !ok || submitter != l.cfg.Self {
			continue
		}
		defined++
		if l.board.State(id, workers, now).Over() && !l.board.Attached(id) {
			old = append(old, id)
		}
	}
	old = old[:min(len(old), max(0, len(old)-keepFinished+1, defined-maxJobs+1))]
	return old, defined-len(old) >= maxJobs
}

func (l *loop) mayCancel(id nonce.JobID) error {
	_, submitter, ok := l.board.Job(id)
	state := l.board.State(id, l.cfg.Workers(), time.Now())
	switch {
	case !ok && state == 0:
		return l.notFound(id)
	case ok && submitter != l.cfg.Self:
		return ErrNotSubmitter
	case !ok || state.Over() && state != nonce.Failed:
		return ErrOver
	case l.board.Attached(id):
		return ErrAttached
	}
	return nil
}

// has reports whether self is among workers.
func has(workers []nonce.Worker, self nonce.ID) bool {
	return slices.Contains(workers, nonce.Worker{ID: self})
}
