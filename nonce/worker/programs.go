package worker

// This file runs the cells of exec jobs. Unlike the scanner, it leases only the cells that it runs at once, and starts a run only when its
// lease is committed. If the node dies, its lease therefore names exactly the cells that may have killed it.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// runs is the loop's state for exec jobs.
type runs struct {
	active   []*execution    // at most Config.Threads, including those that were told to stop and have not returned yet
	starts   chan *execution // has room for all active runs
	returned chan *execution
	clock    float64 // the usage at which the latest run began; see usage
}

func newRuns() runs {
	return runs{starts: make(chan *execution, maxThreads), returned: make(chan *execution)}
}

// usage is the time that a job's runs have had on this node. The job with the least goes next, as in start-time fair queueing.
type usage struct {
	seconds float64       // divided by the job's priority
	last    time.Duration // that the latest run took, which is charged in advance for the next
}

// execution is one run of a program.
type execution struct {
	job      nonce.JobID
	cell     nonce.Cell
	program  Program
	request  []byte
	revision uint64 // of the lease that first included the cell
	weight   float64
	charged  time.Duration
	started  bool
	stopped  bool
	stop     chan struct{} // closed when stopped is set

	// Set before the run is returned:
	results []nonce.Result
	err     error
	took    time.Duration
}

// execute carries out one run after the other until ctx ends.
func (l *loop) execute(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-l.runs.starts:
			r.execute(ctx)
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

func (r *execution) execute(ctx context.Context) {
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
	output, err := r.program.Run(ctx, r.request)
	switch r.took = time.Since(began); {
	case err == nil:
		r.results, r.err = parseOutput(output, r.cell.Range)
	case ctx.Err() == context.DeadlineExceeded:
		r.err = fmt.Errorf("the program did not finish within %v: use smaller cells, or raise the worker's timeout", r.program.Timeout)
	default:
		r.err = err
	}
	cancel()
	<-watched
}

// isProgram reports whether id is an exec job.
func (l *loop) isProgram(id nonce.JobID) bool {
	_, ok := l.board.Program(id)
	return ok
}

// planRuns leases a cell of an exec job for each free thread.
func (l *loop) planRuns(running []nonce.JobID, workers []nonce.Worker, now time.Time) {
	l.stopUnleased()
	jobs := slices.DeleteFunc(slices.Clone(running), func(id nonce.JobID) bool { return !l.isProgram(id) || l.own[id] == nil || l.declines(id) != "" })
	for len(jobs) > 0 && len(l.runs.active) < l.cfg.Threads {
		id := slices.MinFunc(jobs, func(a, b nonce.JobID) int { return cmp.Compare(l.own[a].usage.seconds, l.own[b].usage.seconds) })
		cells := l.board.Assign(id, l.cfg.Self, workers, now, 1)
		if len(cells) == 0 || l.own[id].lease.Cells.Len() == nonce.MaxLease {
			jobs = slices.DeleteFunc(jobs, func(other nonce.JobID) bool { return other == id })
			continue
		}
		// A cell's last attempt runs alone, so that a cell that kills the node does not make others fail with it.
		if len(l.runs.active) > 0 && (cells[0].LastAttempt() || l.runs.active[0].cell.LastAttempt()) {
			return
		}
		l.leaseRun(id, cells[0], now)
	}
}

func (l *loop) leaseRun(id nonce.JobID, cell nonce.Cell, now time.Time) {
	o := l.own[id]
	o.meter.sample(now)
	o.lease.Cells = o.lease.Cells.Union(nonce.Single(cell.Index))
	p, _ := l.board.Program(id)
	program := l.cfg.Programs[p.Name]
	o.lease.Program.Timeout = (program.Timeout + time.Second - 1).Truncate(time.Second)
	l.writeLease(id, o, true, now)
	def, _, _ := l.board.Job(id)
	r := &execution{
		job: id, cell: cell, program: program, request: encodeRequest(id, p, cell.Range), revision: l.revision,
		weight: float64(def.Weight()), charged: cmp.Or(o.usage.last, time.Second), stop: make(chan struct{}),
	}
	l.runs.clock = max(l.runs.clock, o.usage.seconds) // a job saves up no time while it has nothing to run
	o.usage.seconds = l.runs.clock + r.charged.Seconds()/r.weight
	l.runs.active = append(l.runs.active, r)
}

// startCommitted starts the runs whose leases are in the commit that has just succeeded.
func (l *loop) startCommitted() {
	for _, r := range l.runs.active {
		if !r.started && l.sending[nonce.Key{Job: r.job, Part: nonce.PartLease}.String()] >= r.revision {
			r.started = true
			l.runs.starts <- r
		}
	}
}

// stopUnleased stops the runs whose cells this node no longer holds.
func (l *loop) stopUnleased() {
	l.runs.active = slices.DeleteFunc(l.runs.active, func(r *execution) bool {
		if o := l.own[r.job]; !r.stopped && (o == nil || !o.lease.Cells.Contains(r.cell.Index)) {
			r.stopped = true
			close(r.stop)
		}
		return r.stopped && !r.started
	})
}

// onRun records the outcome of a run.
func (l *loop) onRun(r *execution, now time.Time) {
	l.runs.active = slices.DeleteFunc(l.runs.active, func(other *execution) bool { return other == r })
	l.stale = true
	o := l.own[r.job]
	if r.stopped || o == nil || !l.isProgram(r.job) {
		return
	}
	o.usage = usage{seconds: o.usage.seconds + (r.took-r.charged).Seconds()/r.weight, last: r.took}
	l.urgent = true // other workers decide from it whether to run the cell
	if r.err == nil {
		r.err = l.keepResults(o, r, now)
	}
	if r.err != nil {
		l.log.Warn("the program of a job failed on a cell", "job", r.job, "range", r.cell.Range, "err", r.err)
		recorded := o.lease.Program.Fail(r.cell.Index, r.err.Error())
		if l.drop(r.job, []uint64{r.cell.Index}, now); !recorded {
			l.stopFull(r.job, o, now)
		}
		return
	}
	o.meter.tried.Add(r.cell.Range.Len())
	l.cells.Add(1)
	l.finish(r.job, o, r.cell.Index, nil, now)
}

// keepResults publishes the results of a run. They replace those that an earlier process published without finishing the cell.
func (l *loop) keepResults(o *own, r *execution, now time.Time) error {
	found := slices.DeleteFunc(slices.Clone(o.found), func(old nonce.Result) bool { return r.cell.Range.Contains(old.Nonce) })
	if found = append(found, r.results...); slices.Equal(found, o.found) {
		return nil
	}
	value := nonce.EncodeFound(found)
	if len(found) > nonce.MaxResults || len(value) > nonce.MaxValue {
		return fmt.Errorf("a worker can publish at most %d results and %d KiB for one job: report less, or split the job",
			nonce.MaxResults, nonce.MaxValue>>10)
	}
	o.found = found
	l.found.Add(uint64(len(r.results)))
	l.write(nonce.Key{Job: r.job, Part: nonce.PartFound}, value, true, now)
	return nil
}

// recoverRuns continues from the lease that an earlier process held in an exec job. The runs that were under way have failed.
func (l *loop) recoverRuns(id nonce.JobID, lease nonce.Lease, now time.Time) {
	o := l.own[id]
	o.lease = nonce.Lease{Program: lease.Program}
	for c := range lease.Cells.Values() {
		o.lease.Program.Fail(c, "the worker died while the program was running")
	}
	l.writeLease(id, o, true, now)
}

// lacksProgram reports whether id is an exec job whose program this node does not have.
func (l *loop) lacksProgram(id nonce.JobID) bool {
	p, isExec := l.board.Program(id)
	_, has := l.cfg.Programs[p.Name]
	return isExec && !has
}
