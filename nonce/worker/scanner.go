package worker

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// maxCellShares limits the shares reported for one cell, so that they always fit in a segment. 16 are expected.
const maxCellShares = 128

// yieldEvery is how long a thread scans before it lets other goroutines run, so that hashing does not starve this process's networking.
// Yielding wakes an idle thread, which is too costly after every slice of a fast kernel. Guess.
const yieldEvery = 2 * time.Millisecond

// scanner tries the nonces of the cells it is given, in order within each job, on as many goroutines as call work.
type scanner struct {
	total  *meter
	events chan event
	low    chan struct{} // of one: the last slice of a job was handed out

	mu      sync.Mutex
	more    sync.Cond // tasks were added, or closed
	tasks   []*task
	closed  bool
	surplus int     // calls of work that are to end
	clock   float64 // highest pass at which a slice was handed out
}

// search is what the tasks of one job have in common.
type search struct {
	job         nonce.JobID
	def         *nonce.Job
	problem     nonce.Problem
	shareTarget nonce.Target // zero if the job needs no shares; otherwise problem finds shares as well as results
	meter       *meter
	series      *meter // nil unless the job is attached
	lane        *lane
	started     func() // called before each slice of the first lease; otherwise nil
}

// task is one cell being scanned.
type task struct {
	*search
	cell    uint64
	end     uint64
	slice   uint64      // nonces handed out at a time
	dropped atomic.Bool // the cell was given up; slices in progress end soon

	// Under scanner.mu:
	next   uint64        // first nonce not handed out
	out    int           // slices being scanned
	shares []uint64      // shares found in the finished slices
	took   time.Duration // total duration of the finished slices
}

// event is a message from the scanner to the loop. All hits in a cell are sent before the cell's end event.
type event struct {
	task   *task
	hit    nonce.Result // when end is not set
	end    bool         // the whole cell has been searched
	shares []uint64     // when end is set; ascending
}

func newScanner(total *meter) *scanner {
	s := &scanner{total: total, events: make(chan event), low: make(chan struct{}, 1)}
	s.more.L = &s.mu
	return s
}

// add puts a cell at the end of its job's queue.
func (s *scanner) add(of *search, cell board.Cell) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of.lane.pass = max(of.lane.pass, s.clock) // a job earns no credit while it has no cells
	s.tasks = append(s.tasks, &task{search: of, cell: cell.Index, next: cell.Range.Start, end: cell.Range.End, slice: nonce.Slice(of.problem)})
	s.more.Broadcast()
}

// drop abandons the tasks that which selects. They send no end event, but hits that were already found are still
// delivered.
func (s *scanner) drop(which func(*task) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks = slices.DeleteFunc(s.tasks, func(t *task) bool {
		if which(t) {
			t.dropped.Store(true)
		}
		return t.dropped.Load()
	})
}

// queued returns the jobs that have slices left to hand out, with their priorities.
func (s *scanner) queued() map[nonce.JobID]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	weights := make(map[nonce.JobID]int)
	for _, t := range s.tasks {
		if t.next < t.end {
			weights[t.job] = t.def.Weight()
		}
	}
	return weights
}

func (s *scanner) pass(l *lane) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return l.pass
}

// close makes all calls of work return.
func (s *scanner) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.more.Broadcast()
}

// work scans until the scanner is closed or retires it. If it is blocked sending an event, the end of ctx unblocks it.
func (s *scanner) work(ctx context.Context) {
	for yielded := time.Now(); ; {
		t, r, ok := s.take()
		if !ok {
			return
		}
		s.scan(ctx, t, r)
		if t.series != nil {
			yieldCore() // on a machine without a free core, each step towards the next job would wait for whole time slices
		}
		if time.Since(yielded) >= yieldEvery {
			runtime.Gosched()
			yielded = time.Now()
		}
	}
}

// take waits for the next slice. It comes from the first cell of the job with the lowest pass.
func (s *scanner) take() (*task, nonce.Range, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; !s.closed; s.more.Wait() {
		if s.surplus > 0 {
			s.surplus--
			break
		}
		var t *task
		for _, x := range s.tasks {
			if x.next < x.end && (t == nil || x.lane.pass < t.lane.pass) {
				t = x
			}
		}
		if t == nil {
			continue
		}
		r := nonce.Range{Start: t.next, End: t.next + min(t.slice, t.end-t.next)}
		t.next = r.End
		t.out++
		s.clock = max(s.clock, t.lane.pass)
		t.charge(t.estimate(r))
		if t.next == t.end && !slices.ContainsFunc(s.tasks, func(x *task) bool { return x.job == t.job && x.next < x.end }) {
			select {
			case s.low <- struct{}{}:
			default:
			}
		}
		return t, r, true
	}
	return nil, nonce.Range{}, false
}

// estimate returns the seconds that scanning r should take.
func (s *search) estimate(r nonce.Range) float64 { return float64(r.Len()) / s.problem.Rate() }

// charge adds seconds of scanning to the job's account. The caller holds scanner.mu.
func (s *search) charge(seconds float64) { s.lane.pass += seconds / float64(s.def.Weight()) }

// scan scans one slice, and reports the end of the cell if the slice was its last.
func (s *scanner) scan(ctx context.Context, t *task, r nonce.Range) {
	if t.started != nil {
		t.started()
	}
	began := time.Now()
	shares := s.try(ctx, t, r)
	took := time.Since(began)
	s.mu.Lock()
	if took > 0 {
		t.charge(took.Seconds() - t.estimate(r))
	}
	t.out--
	t.took += took
	t.shares = append(t.shares, shares...)
	ended := t.next == t.end && t.out == 0 && !t.dropped.Load()
	s.tasks = slices.DeleteFunc(s.tasks, func(x *task) bool { return x == t && ended || x.dropped.Load() })
	s.mu.Unlock()
	if ended {
		slices.Sort(t.shares)
		s.tell(ctx, event{task: t, end: true, shares: t.shares[:min(len(t.shares), maxCellShares)]})
	}
}

// try reports the results in r and returns its shares.
func (s *scanner) try(ctx context.Context, t *task, r nonce.Range) (shares []uint64) {
	for r.Len() > 0 && !t.dropped.Load() {
		hit, ok := t.problem.Scan(r)
		if !ok && isFaulty(t.problem) {
			t.dropped.Store(true) // r may not have been searched, so the cell must not count as done
			break
		}
		tried := r.Len()
		if ok {
			tried = hit.Nonce - r.Start + 1
		}
		t.meter.tried.Add(tried)
		s.total.tried.Add(tried)
		if t.series != nil {
			t.series.tried.Add(tried)
		}
		if !ok {
			break
		}
		r.Start += tried
		if t.shareTarget != (nonce.Target{}) {
			if hit.Hash.Meets(t.shareTarget) {
				shares = append(shares, hit.Nonce)
			}
			if !hit.Hash.Meets(t.def.Target) {
				continue
			}
		}
		if t.def.Stop == nonce.First {
			t.dropped.Store(true) // the rest of the cell is not tried, so it must not count as done
		}
		s.tell(ctx, event{task: t, hit: hit})
	}
	return shares
}

func (s *scanner) tell(ctx context.Context, e event) {
	select {
	case s.events <- e:
	case <-ctx.Done():
	}
}
