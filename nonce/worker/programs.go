package worker

// This file runs the cells of exec jobs. A run starts only when its lease is committed, so the lease of a node that has died names every
// cell that may have killed it. Short runs are leased ahead and queued, so that threads do not wait for commits.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// These were tuned with BenchmarkBatch of package testnet.
const (
	// leaseAhead is the least work that a worker queues for each thread. It commits about twice in that time; see queueTime.
	leaseAhead     = 600 * time.Millisecond
	aheadPerWorker = 150 * time.Millisecond
	// shortRun is the longest typical run that is leased ahead.
	shortRun = time.Second
	// A borrowed cell starts this long after its lease is committed, so that a worker that has leased it too is noticed first.
	borrowDelay          = 150 * time.Millisecond
	borrowDelayPerWorker = 15 * time.Millisecond
)

// runs is the loop's state for exec jobs.
type runs struct {
	queued   []*execution    // leased and not started, oldest first
	active   []*execution    // started: at most Config.Threads, including those that were told to stop and have not returned yet
	starts   chan *execution // has room for all active runs
	returned chan *execution
	clock    float64 // the usage at which the latest run began; see usage
	drains   []*draining
}

func newRuns() runs {
	return runs{starts: make(chan *execution, maxThreads), returned: make(chan *execution)}
}

// usage is the time that a job's runs have had on this node. The job with the least goes next, as in start-time fair queueing.
type usage struct {
	seconds float64       // divided by the job's priority
	typical time.Duration // moving average of the runs, which is charged in advance for the next
}

func (u *usage) observe(took time.Duration) {
	u.typical = max((3*cmp.Or(u.typical, took)+took)/4, time.Millisecond)
}

// execution is one run of a program.
type execution struct {
	job      nonce.JobID
	cell     board.Cell
	program  Program
	name     string // see callbackName
	request  []byte
	revision uint64 // of the lease that first included the cell
	weight   float64
	charged  time.Duration
	list     bool      // the cell is an item
	startAt  time.Time // the earliest start, and then the actual one; zero until the lease is committed
	stopped  bool
	stop     chan struct{} // closed when stopped is set

	// Set before the run is returned:
	results []nonce.Result
	output  string
	err     error
	took    time.Duration
	whole   bool // the program has succeeded, and was not cut short
}

// execute carries out one run after the other until ctx ends.
func (l *loop) execute(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-l.runs.starts:
			r.execute(ctx, l.callbacks)
			if ctx.Err() != nil {
				return // an interrupted run has not failed
			}
			select {
			case l.runs.returned <- r:
			case <-ctx.Done():
			}
		}
	}
}

// callbackName returns the key of a program in Pool.Abandoned.
func callbackName(p nonce.Program) string { return "function " + p.Name }

func (r *execution) execute(ctx context.Context, callbacks *callback.Runner) {
	ctx, cancel := context.WithTimeout(ctx, r.program.Timeout)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-r.stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	began := time.Now()
	output, err := callback.Call(ctx, callbacks, r.name, func() ([]byte, error) { return r.program.Run(ctx, r.request) })
	r.took, r.whole = time.Since(began), err == nil && (r.program.Exact || ctx.Err() == nil)
	switch {
	case !r.whole && ctx.Err() == context.DeadlineExceeded:
		r.err = timeoutError(r.program.Timeout, err)
	case err == nil && r.list && len(output) > nonce.MaxItemOutput:
		r.err = fmt.Errorf("the program wrote more than %d KiB to standard output", nonce.MaxItemOutput>>10)
	case err == nil && r.list:
		r.output = string(output)
	case err == nil:
		r.results, r.err = parseOutput(output, r.cell.Range)
	default:
		r.err = err
	}
	cancel()
	<-watched
}

// timeoutError returns the error of a run that has ended with err after its time was up.
func timeoutError(timeout time.Duration, err error) error {
	advice := "give each run less work, or raise the worker's timeout"
	if errors.Is(err, callback.ErrAbandoned) {
		advice = err.Error()
	}
	f := failureOf(err)
	return &RunError{Err: fmt.Errorf("the program did not finish within %v: %s", timeout, advice), Stderr: f.Stderr, Stdout: f.Stdout}
}

// isProgram reports whether id is an exec job.
func (l *loop) isProgram(id nonce.JobID) bool {
	_, ok := l.board.Program(id)
	return ok
}

// alone reports whether a cell must not run beside others: it may kill the node, and they would fail with it.
func alone(cell board.Cell) bool { return cell.Suspect && cell.LastAttempt() }

// offer is what this node could lease of one job.
type offer struct {
	job   nonce.JobID
	cells []board.Cell
	ahead int // how many runs may wait for a thread
}

// queueTime returns the work that this node queues for each thread. Every node processes every commit, so it grows with the workers.
func (l *loop) queueTime() time.Duration {
	return max(leaseAhead, time.Duration(l.participants)*aheadPerWorker)
}

// planRuns leases cells of exec jobs for the free threads and for the queue.
func (l *loop) planRuns(running []nonce.JobID, workers []nonce.Worker, now time.Time) {
	for _, r := range l.runs.queued {
		if !r.startAt.IsZero() && now.Sub(r.startAt) > 2*l.queueTime()+shortRun && l.holds(r) { // the runs have become slower
			l.drop(r.job, []uint64{r.cell.Index}, now)
			l.urgent = true
		}
	}
	l.stopUnleased()
	jobs := slices.DeleteFunc(slices.Clone(running), func(id nonce.JobID) bool {
		return !l.isProgram(id) || l.own[id] == nil || l.declines(id) != "" || l.isDraining(id)
	})
	var offers []*offer
	for _, id := range jobs {
		offers = append(offers, l.offerOf(id, len(jobs) > 1, workers, now))
	}
	before := len(l.runs.queued)
	l.takeOffers(offers, now)
	revisions := make(map[nonce.JobID]uint64)
	for _, r := range l.runs.queued[before:] {
		if revisions[r.job] == 0 {
			l.writeLease(r.job, l.own[r.job], true, now)
			revisions[r.job] = l.revision
		}
		r.revision = revisions[r.job]
	}
}

// backlog returns the number of leased runs that have no thread. It is negative if threads are free.
func (l *loop) backlog() int { return len(l.runs.active) + len(l.runs.queued) - l.cfg.Threads }

// offerOf returns the next cells of a job. If other jobs compete with it, it offers one even while that must wait, to claim its turn.
func (l *loop) offerOf(id nonce.JobID, competes bool, workers []nonce.Worker, now time.Time) *offer {
	o, of := l.own[id], &offer{job: id}
	p, _ := l.board.Program(id)
	l.wakeAt(now.Add(max(p.Pause(1)/4, flushPause)))
	open, others := l.board.Demand(id, l.cfg.Self, workers, now)
	most := board.MaxLease - int(o.lease.Cells.Len())
	progressing := len(l.runs.active) == 0 || now.Sub(l.runs.active[len(l.runs.active)-1].startAt) < 2*shortRun
	switch {
	case o.health.steppedBack(p, others, now):
		if most = 1; !o.lease.Cells.Empty() || now.Before(o.health.nextProbe()) {
			return of
		}
	case o.health.failing() && !p.HasList(): // a broken program ends such a job early, so few cells need to be tried
	case o.usage.typical > 0 && o.usage.typical < shortRun && progressing:
		of.ahead = min(l.cfg.Threads*int(max(l.queueTime()/o.usage.typical, 1)), board.MaxLease)
		if others > 0 { // towards the end, the cells go to whichever worker is free
			of.ahead = min(of.ahead, int(open)/(others+1)+l.cfg.Threads*int(leaseAhead/2/o.usage.typical))
		}
	}
	if l.backlog() > of.ahead/2 {
		of.ahead = 0 // the queue is refilled in batches
	}
	if most = min(most, max(of.ahead-l.backlog(), 1)); most > 0 && (competes || l.backlog() < of.ahead) {
		of.cells = l.board.Assign(id, l.cfg.Self, workers, now, most)
	}
	if len(of.cells) == 0 && l.backlog() < 0 && !o.health.failing() {
		of.cells = l.overdue(id, workers, now, min(most, -l.backlog()))
	}
	return of
}

// takeOffers leases cells in the order of the jobs' usage, until the job whose turn it is must wait for a thread.
func (l *loop) takeOffers(offers []*offer, now time.Time) {
	for {
		if offers = slices.DeleteFunc(offers, func(of *offer) bool { return len(of.cells) == 0 }); len(offers) == 0 {
			return
		}
		of := slices.MinFunc(offers, func(a, b *offer) int { return cmp.Compare(l.own[a.job].usage.seconds, l.own[b.job].usage.seconds) })
		cell, held := of.cells[0], slices.Concat(l.runs.active, l.runs.queued)
		if l.backlog() >= of.ahead || cell.Suspect && l.backlog() >= 0 || len(held) > 0 && (alone(cell) || alone(held[0].cell)) {
			return
		}
		l.leaseRun(of.job, cell, now)
		of.cells = of.cells[1:]
	}
}

// leaseRun queues a run and adds its cell to the lease, which the caller writes.
func (l *loop) leaseRun(id nonce.JobID, cell board.Cell, now time.Time) {
	o := l.own[id]
	o.meter.sample(now)
	p, _ := l.board.Program(id)
	program, lease := l.cfg.Programs[p.Name], &o.lease.Program
	o.addToLease(cell)
	lease.Timeout, lease.Journal, lease.Round = (program.Timeout + time.Second - 1).Truncate(time.Second), true, o.round
	if !cell.Suspect && (cell.Borrowed || l.backlog() >= 0) { // a death must count against a suspect cell, however soon it comes
		lease.Queued = lease.Queued.Union(board.Single(cell.Index))
	}
	def, _, _ := l.board.Job(id)
	r := &execution{
		job: id, cell: cell, program: program, request: encodeRequest(id, p, cell.Range, l.board.Items(id)), list: p.HasList(),
		name: callbackName(p), weight: float64(def.Weight()), charged: cmp.Or(o.usage.typical, time.Second), stop: make(chan struct{}),
	}
	l.runs.clock = max(l.runs.clock, o.usage.seconds) // a job saves up no time while it has nothing to run
	o.usage.seconds = l.runs.clock + r.charged.Seconds()/r.weight
	l.runs.queued = append(l.runs.queued, r)
}

// leasesCommitted allows the runs to start whose leases are in the commit that has just succeeded.
func (l *loop) leasesCommitted(now time.Time) {
	for _, r := range l.runs.queued {
		if r.startAt.IsZero() && l.sending[board.Key{Job: r.job, Part: board.PartLease}.String()] >= r.revision {
			if r.startAt = now; r.cell.Borrowed {
				r.startAt = now.Add(min(borrowDelay+time.Duration(l.participants)*borrowDelayPerWorker, time.Second))
			}
		}
	}
}

// nextRun returns the queued run that may start first, or nil if no thread is free or no lease is committed.
func (l *loop) nextRun() (next *execution) {
	if len(l.runs.active) >= l.cfg.Threads {
		return nil
	}
	for _, r := range l.runs.queued {
		if !r.startAt.IsZero() && (next == nil || r.startAt.Before(next.startAt)) {
			next = r
		}
	}
	return next
}

// startRuns gives the free threads the queued runs that are due. It does not wait for the next plan, which may be deferred.
func (l *loop) startRuns(now time.Time) {
	l.stopUnleased()
	for r := l.nextRun(); r != nil && !now.Before(r.startAt); r = l.nextRun() {
		l.runs.queued = slices.DeleteFunc(l.runs.queued, func(other *execution) bool { return other == r })
		o := l.own[r.job]
		if !l.mayStart(r, now) {
			l.drop(r.job, []uint64{r.cell.Index}, now)
			continue
		}
		r.startAt, l.runs.active = now, append(l.runs.active, r)
		l.runs.starts <- r
		if lease := &o.lease.Program; lease.Queued.Contains(r.cell.Index) {
			lease.Queued = lease.Queued.Subtract(board.Single(r.cell.Index))
			l.writeLease(r.job, o, r.cell.Borrowed && r.charged >= shortRun, now)
		}
	}
}

// mayStart reports whether a queued run is still this node's to do.
func (l *loop) mayStart(r *execution, now time.Time) bool {
	if !l.isProgram(r.job) || l.hasFaultyCode(r.job) {
		return false
	}
	return l.participants <= 1 || !slices.Contains(l.board.Surrender(r.job, l.cfg.Self, l.cfg.Workers(), now), r.cell.Index)
}

// holds reports whether this node's lease still has the cell of r.
func (l *loop) holds(r *execution) bool {
	return l.own[r.job] != nil && l.own[r.job].lease.Cells.Contains(r.cell.Index)
}

// stopUnleased stops the runs whose cells this node no longer holds.
func (l *loop) stopUnleased() {
	l.runs.queued = slices.DeleteFunc(l.runs.queued, func(r *execution) bool { return !l.holds(r) })
	for _, r := range l.runs.active {
		if !r.stopped && !l.holds(r) {
			r.stopped = true
			close(r.stop)
		}
	}
}

// onRun records the outcome of a run.
func (l *loop) onRun(r *execution, now time.Time) {
	l.runs.active = slices.DeleteFunc(l.runs.active, func(other *execution) bool { return other == r })
	if l.stale = true; l.backlog() <= 0 {
		l.planAt = now // threads must not idle because the last plan was slow
	}
	o := l.own[r.job]
	if r.stopped && !l.stillCounts(r) || o == nil || !l.isProgram(r.job) || o.round != l.board.Round(r.job) {
		if !r.stopped && o != nil {
			l.drop(r.job, []uint64{r.cell.Index}, now)
		}
		return
	}
	o.usage.seconds += (r.took - r.charged).Seconds() / r.weight
	o.usage.observe(r.took)
	cells := []uint64{r.cell.Index}
	run := board.Run{Cell: r.cell.Index, Results: r.results, Output: r.output, Failure: r.failure(), Took: r.took}
	if f := l.record(r.job, run, now); f.Cause != "" {
		l.log.Warn("the program of a job failed on a cell", "job", r.job, "range", r.cell.Range, "err", f.Cause)
		if o.health.fail(r.cell, now); o.health.failing() && !o.lease.Program.Failing {
			l.log.Warn("the program of a job keeps failing, so this node steps back from the job", "job", r.job)
			cells = slices.AppendSeq(cells, o.lease.Program.Queued.Values())
		}
	} else {
		o.health.succeed()
		o.meter.tried.Add(r.cell.Range.Len())
		l.cells.Add(1)
		l.found.Add(uint64(len(r.results)))
	}
	o.lease.Program.Failing = o.health.failing()
	l.drop(r.job, cells, now)
	// Other workers decide from the report whether to run the cell. While cells are queued, it goes out with the next lease.
	l.urgent = l.urgent || o.lease.Program.Queued.Empty()
}

// stillCounts reports whether a run that was told to stop had already finished, and its cell is open. That happens when this node
// stalls, and then learns that the job has given it up.
func (l *loop) stillCounts(r *execution) bool {
	return r.whole && r.err == nil && l.board.Lacks(r.job, r.cell.Index)
}

// failure returns what is published of the run's error. An attempt that is not the last leaves the room to that one.
func (r *execution) failure() nonce.Failure {
	f := failureOf(r.err)
	switch {
	case !r.list:
		f.Stdout = ""
	case !r.cell.LastAttempt():
		f = f.Brief()
	}
	return f
}

// failureOf returns the zero Failure if err is nil.
func failureOf(err error) (f nonce.Failure) {
	if err != nil {
		f.Cause = cmp.Or(err.Error(), "the program failed")
	}
	if e, ok := errors.AsType[*RunError](err); ok {
		f.ExitStatus, f.Stderr, f.Stdout = e.ExitStatus, e.Stderr, e.Stdout
	}
	if e, ok := errors.AsType[*callback.PanicError](err); ok {
		top := e.Stack[:min(len(e.Stack), nonce.MaxStderr)] // a Failure would keep the end
		f.Stderr = top[:strings.LastIndexByte(top, '\n')+1]
	}
	return f
}

// lacksProgram reports whether id is an exec job for which this node has no program.
func (l *loop) lacksProgram(id nonce.JobID) bool {
	p, isExec := l.board.Program(id)
	program, has := l.cfg.Programs[p.Name]
	switch {
	case !isExec:
		return false
	case !has:
		return true
	case p.HasList():
		return program.RangesOnly
	}
	return program.ListsOnly
}
