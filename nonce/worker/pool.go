package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// Pool runs one node's share of the work on one topic. All methods are safe for concurrent use. Those that take a context block until
// Run has read the first snapshot.
type Pool struct {
	cfg     Config       // the fields that Reconfigure applies belong to the loop
	threads atomic.Int64 // cfg.Threads, for other goroutines
	state   State
	log     *slog.Logger
	total   meter
	scanner *scanner

	callbacks *callback.Runner   // calls the programs and kinds
	stopKinds context.CancelFunc // ends the wait for calls of kinds

	started  atomic.Bool
	stopped  chan struct{} // closed when Run returns
	calls    chan call
	hints    chan struct{} // capacity 1
	changes  chan feed
	submits  chan struct{} // capacity 1; a semaphore that serializes Submit
	cells    atomic.Uint64
	taken    atomic.Uint64
	given    atomic.Uint64
	found    atomic.Uint64
	puts     atomic.Uint64
	putFails atomic.Uint64
	rewatch  atomic.Uint64
	refused  atomic.Pointer[map[nonce.Reason]uint64] // the map is immutable once stored
}

// call is a function to run on the loop.
type call struct {
	fn    func(*loop)
	early bool // run it even before the first snapshot is complete
}

// feed is what the watching goroutine sends to the loop.
type feed struct {
	change   Change
	snapshot []Change // if change is Synced, the whole snapshot before it, which is applied atomically
}

// New returns a pool that uses state. It does nothing until Run is called.
func New(cfg Config, state State) (*Pool, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.completeSettings()
	if cfg.Workers == nil {
		alone := []nonce.Worker{{ID: cfg.Self}}
		cfg.Workers = func() []nonce.Worker { return alone }
	}
	if cfg.Contact == nil {
		cfg.Contact = func() nonce.Contact { return nonce.Contact{} }
	}
	if cfg.Kinds == nil {
		cfg.Kinds = DefaultKinds()
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	callbacks := callback.NewRunner(cfg.Logger)
	life, stopKinds := context.WithCancel(context.Background())
	cfg.Kinds = guardKinds(life, callbacks, cfg.Kinds)
	p := &Pool{
		cfg: cfg, state: state, log: cfg.Logger, callbacks: callbacks, stopKinds: stopKinds,
		stopped: make(chan struct{}),
		calls:   make(chan call),
		hints:   make(chan struct{}, 1),
		changes: make(chan feed, drain),
		submits: make(chan struct{}, 1),
	}
	p.threads.Store(int64(cfg.Threads))
	p.scanner = newScanner(&p.total)
	p.refused.Store(&map[nonce.Reason]uint64{})
	return p, nil
}

// Run works until ctx ends, and returns nil once all goroutines of the pool have ended, except for Abandoned calls. It may be called
// only once. Call Release before ending ctx; otherwise other workers take over this node's leases only after they declare it dead.
func (p *Pool) Run(ctx context.Context) error {
	if p.started.Swap(true) {
		return errors.New("worker: Run was called twice")
	}
	defer close(p.stopped)
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, p.stopKinds)
	l := newLoop(p)
	wg := &l.staff.running
	defer wg.Wait()
	defer p.scanner.close()
	defer cancel()

	wg.Go(func() { p.watch(ctx) })
	wg.Go(func() { l.put(ctx) })
	if state, ok := p.state.(reclaimer); ok {
		wg.Go(func() { l.passOffers(ctx, state) })
	}
	l.run(ctx)
	return nil
}

// watch sends the job keys of all owners to the loop. Whenever the stream ends, it restarts with a new snapshot.
func (p *Pool) watch(ctx context.Context) {
	for failures := 0; ; failures++ {
		var snapshot []Change
		synced := false
		var err error
		for c, e := range p.state.Watch(ctx, nonce.Prefix) {
			if err = e; err != nil {
				break
			}
			if c.Synced {
				failures, synced = 0, true
			}
			if !synced {
				snapshot = append(snapshot, c)
				continue
			}
			if !p.feed(ctx, feed{change: c, snapshot: snapshot}) {
				return
			}
			snapshot = nil
		}
		if ctx.Err() != nil {
			return
		}
		p.rewatch.Add(1)
		select {
		case <-time.After(backoff(failures)):
			if failures > 0 { // one large commit is enough to make a watch miss changes
				p.log.Warn("watching the job keys failed; retrying", "err", err)
			}
		case <-ctx.Done(): // the state may stop just before the pool does, which is no failure
			return
		}
	}
}

func (p *Pool) feed(ctx context.Context, f feed) bool {
	select {
	case p.changes <- f:
		return true
	case <-ctx.Done():
		return false
	}
}

// backoff returns the delay after the given number of consecutive failures: 100 ms, doubling up to 5 s, and randomly
// reduced by up to half.
func backoff(failures int) time.Duration {
	d := min(100*time.Millisecond<<min(failures, 10), 5*time.Second)
	return d/2 + rand.N(d/2)
}

// do runs fn on the loop and waits for it.
func (p *Pool) do(ctx context.Context, early bool, fn func(*loop)) error {
	done := make(chan struct{})
	c := call{early: early, fn: func(l *loop) {
		defer close(done)
		if ctx.Err() == nil {
			fn(l)
		}
	}}
	select {
	case p.calls <- c:
	case <-p.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return ctx.Err()
	case <-p.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Submit defines a job and returns its ID once the definition is committed locally. job.Kind, job.Payload and job.Range are required.
// The kind may derive the target from the payload, and a Cell of 0 selects a size from the range and the number of live workers. An
// invalid job gives a *JobError. An exec job may have job.Items in place of the range; if they do not fit, the error wraps ErrNoRoom.
//
// Submit also withdraws this node's oldest finished jobs: those beyond the newest 32, and more if the node would have over 64 jobs. With
// 64 unfinished jobs it returns ErrTooManyJobs. Finished jobs are withdrawn earlier if their results exceed 512 KiB in total (32 MiB
// for exec jobs), or if a Reclaimer needs the space.
func (p *Pool) Submit(ctx context.Context, job nonce.Job) (nonce.JobID, error) {
	if err := p.complete(&job, time.Now()); err != nil {
		return nonce.JobID{}, &JobError{Err: err}
	}
	select {
	case p.submits <- struct{}{}:
		defer func() { <-p.submits }()
	case <-ctx.Done():
		return nonce.JobID{}, ctx.Err()
	}
	var old []nonce.JobID
	var full bool
	if err := p.do(ctx, false, func(l *loop) { old, full = l.finished() }); err != nil {
		return nonce.JobID{}, err
	}
	if full {
		return nonce.JobID{}, ErrTooManyJobs
	}
	input := board.EncodeList(job.Items)
	if err := p.setRoom(ctx, &job, input); err != nil {
		return nonce.JobID{}, err
	}
	value := board.EncodeJob(&job)
	id := nonce.NewJobID(p.cfg.Self, value)
	writes := []Write{{Key: definitionKey(id), Value: value, ContentType: board.ContentType}}
	for n, page := range input {
		writes = append(writes, Write{Key: board.Key{Job: id, Part: board.PartInput, Segment: n}.String(), Value: page, ContentType: board.ContentType})
	}
	for _, o := range old {
		writes = append(writes, Write{Key: definitionKey(o), Delete: true})
	}
	if err := p.state.Put(ctx, writes...); err != nil {
		return nonce.JobID{}, fmt.Errorf("writing job %v: %w", id, err)
	}
	err := p.do(context.WithoutCancel(ctx), true, func(l *loop) { l.applyOwn(writes) })
	if err != nil {
		return nonce.JobID{}, err
	}
	return id, nil
}

// complete fills in the fields of job that the submitter left unset.
func (p *Pool) complete(job *nonce.Job, now time.Time) error {
	kind, err := p.cfg.Kinds.Find(job.Kind)
	if err != nil {
		return err
	}
	_, isExec := kind.(nonce.ExecKind)
	if job.Items != nil && !isExec {
		return errors.New("only an exec job can have a list")
	}
	if err := job.Range.Validate(); err != nil && job.Items == nil {
		return err
	}
	if err := kind.Complete(job); err != nil {
		return err
	}
	workers := len(p.cfg.Workers())
	if job.Cell == 0 {
		problem, err := kind.Open(job)
		if err != nil {
			return err
		}
		rate, sharing := problem.Rate()*float64(p.threads.Load()), workers
		if !isExec {
			sharing = workersWorthUsing(job.Range.Len(), workers, rate)
		}
		job.Cell = nonce.DefaultCell(job.Range.Len(), sharing, rate)
	}
	if err := nonce.CheckNewCell(job.Range, job.Cell, workers); err != nil && job.Items == nil {
		return err
	}
	job.Shares, job.SavesProgress = board.Provable(kind, job, workers), !isExec
	if job.Submitted.IsZero() {
		job.Submitted = now
	}
	job.Submitted = job.Submitted.Truncate(time.Millisecond).UTC()
	return job.Validate()
}

// workersWorthUsing returns among how many workers a search of that many nonces is divided. Each worker's reports go to all nodes,
// which costs more than a short search does. So beyond a few workers, each must get a second of work (guesses).
func workersWorthUsing(nonces uint64, workers int, rate float64) int {
	const few = 5
	seconds := float64(nonces) / rate
	return int(min(float64(workers), max(few, seconds)))
}

// Cancel stops a running or failed job that this node submitted. The job keeps its results like any finished one, and Retry continues
// it. Cancel returns once that is committed locally. Errors wrap ErrNotFound, ErrNotSubmitter, ErrOver or ErrNoRoom. After ErrNoRoom,
// other nodes go on with the job until its record fits or it is removed.
func (p *Pool) Cancel(ctx context.Context, id nonce.JobID) error {
	return p.change(ctx, outcomeKey(id, 0), func(l *loop, now time.Time) error {
		if err := l.mayCancel(id); err != nil {
			return err
		}
		return l.publishOutcome(id, l.board.Cancel(id, l.cfg.Workers(), now), now)
	})
}

func definitionKey(id nonce.JobID) string {
	return board.Key{Job: id, Part: board.PartDefinition}.String()
}

// Jobs returns every job that this node knows, sorted by submission time and then by ID.
func (p *Pool) Jobs(ctx context.Context) ([]nonce.Progress, error) {
	var jobs []nonce.Progress
	err := p.do(ctx, false, func(l *loop) {
		for _, id := range l.board.Jobs() {
			if progress, ok := l.progress(id); ok {
				jobs = append(jobs, progress)
			}
		}
		for _, id := range l.board.UnknownJobs() {
			progress, _ := l.board.UnknownJob(id)
			jobs = append(jobs, progress)
		}
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(jobs, func(a, b nonce.Progress) int {
		return cmp.Or(a.Submitted.Compare(b.Submitted), a.ID.Compare(b.ID))
	})
	return deep.Copy(jobs), nil
}

// Job returns the progress of one job. For an unknown job, the error wraps ErrNotFound.
func (p *Pool) Job(ctx context.Context, id nonce.JobID) (nonce.Progress, error) {
	var progress nonce.Progress
	var ok bool
	err := p.do(ctx, false, func(l *loop) {
		if progress, ok = l.progress(id); !ok {
			progress, ok = l.board.UnknownJob(id)
		}
	})
	if err != nil {
		return nonce.Progress{}, err
	}
	if !ok {
		return nonce.Progress{}, fmt.Errorf("job %v: %w", id, ErrNotFound)
	}
	return deep.Copy(progress), nil
}

// Intervals at which Watch yields.
const (
	watchEvery = time.Second            // maximum, if nothing changes
	watchPause = 250 * time.Millisecond // minimum between changes, except for results and the end of the job
)

// Watch yields the progress of a job: immediately, on each change, and at least once per second. Changes are limited to 4 per second,
// except that results and the end of the job are yielded at once. The sequence ends after a state that is Over, or with an error.
func (p *Pool) Watch(ctx context.Context, id nonce.JobID) iter.Seq2[nonce.Progress, error] {
	return func(yield func(nonce.Progress, error) bool) {
		news := make(chan struct{}, 1)
		defer p.do(context.WithoutCancel(ctx), true, func(l *loop) { delete(l.watchers, news) })
		if err := p.do(ctx, true, func(l *loop) { l.watchers[news] = id }); err != nil {
			yield(nonce.Progress{}, err)
			return
		}
		var last nonce.Progress
		var shown time.Time
		for {
			now, err := p.Job(ctx, id)
			if err != nil {
				yield(nonce.Progress{}, err)
				return
			}
			wait := watchEvery
			important := now.State != last.State || len(now.Found) != len(last.Found)
			if since := time.Since(shown); important || since >= watchPause {
				if !yield(now, nil) || now.State.Over() {
					return
				}
				last, shown = now, time.Now()
			} else {
				wait = watchPause - since
			}
			select {
			case <-news:
			case <-time.After(wait):
			case <-p.stopped:
			case <-ctx.Done():
			}
		}
	}
}

// WorkersChanged notifies the pool that the result of Config.Workers has changed. It never blocks.
func (p *Pool) WorkersChanged() {
	select {
	case p.hints <- struct{}{}:
	default:
	}
}

// Release withdraws this node's leases, flushes all pending writes and stops leasing cells. It returns when the writes are committed
// locally, or when ctx ends.
func (p *Pool) Release(ctx context.Context) error {
	released := make(chan struct{})
	if err := p.do(ctx, true, func(l *loop) { l.release(released) }); err != nil {
		return err
	}
	select {
	case <-released:
		return nil
	case <-p.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Rate returns the nonces per second that this node tried over the last 10 s.
func (p *Pool) Rate() float64 { return p.total.rate(time.Now()) }

// Abandoned returns how many calls are still running although the pool has stopped waiting for them. The keys are
// "function NAME" for a Program and "kind NAME" for a kind.
func (p *Pool) Abandoned() map[string]int { return p.callbacks.Abandoned() }

// Counters returns the current counters.
func (p *Pool) Counters() Counters {
	return Counters{
		Tried: p.total.tried.Load(), Cells: p.cells.Load(), TakenOver: p.taken.Load(), Surrendered: p.given.Load(),
		Found: p.found.Load(), Puts: p.puts.Load(), PutFailures: p.putFails.Load(), Rewatches: p.rewatch.Load(),
		Refused: maps.Clone(*p.refused.Load()),
	}
}
