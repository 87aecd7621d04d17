package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

const (
	// Any member can submit jobs, so the answers to untrusted submitters are limited in number and rate. Guesses.
	maxUntrusted   = 32
	untrustedEvery = 5 * time.Second

	// waiveAfter is how long a submitter waits for a worker that can confirm cells before it accepts them without shares. Guess.
	waiveAfter = 5 * time.Second
)

// Pause stops this node's work on a running job until Resume is called, also across restarts. The cells that it has finished still
// count, and other workers take over the rest. Errors wrap ErrNotFound or ErrOver.
func (p *Pool) Pause(ctx context.Context, id nonce.JobID) error { return p.hold(ctx, id, nonce.Paused) }

// Refuse is like Pause, but tells the submitter not to expect this node to work on the job.
func (p *Pool) Refuse(ctx context.Context, id nonce.JobID) error {
	return p.hold(ctx, id, nonce.Refused)
}

// Resume undoes Pause and Refuse.
func (p *Pool) Resume(ctx context.Context, id nonce.JobID) error { return p.hold(ctx, id, "") }

// hold records the operator's decision about a job and waits until it is committed.
func (p *Pool) hold(ctx context.Context, id nonce.JobID, cause nonce.Cause) error {
	return p.changeStatus(ctx, id, func(l *loop, now time.Time) error {
		switch state := l.board.State(id, l.cfg.Workers(), now); {
		case state == 0:
			return l.notFound(id)
		case state.Over():
			return ErrOver
		}
		*l.held(id) = cause
		l.answer(id, now)
		l.assignAt, l.stale = time.Time{}, true
		return nil
	})
}

// held returns where the operator's decision about a job is kept.
func (l *loop) held(id nonce.JobID) *nonce.Cause {
	if s := l.seriesOf(id); s != nil {
		return &s.held
	}
	return &l.ownOf(id).held
}

// changeStatus runs change on the loop and, unless it fails, waits until this node's status of the job is committed.
func (p *Pool) changeStatus(ctx context.Context, id nonce.JobID, change func(*loop, time.Time) error) error {
	return p.change(ctx, board.Key{Job: id, Part: board.PartStatus}, change)
}

// change runs change on the loop and, unless it fails, waits until this node's key k is committed.
func (p *Pool) change(ctx context.Context, k board.Key, change func(*loop, time.Time) error) error {
	var refusal error
	committed := make(chan error, 1)
	err := p.do(ctx, false, func(l *loop) {
		if refusal = change(l, time.Now()); refusal == nil {
			l.afterCommit(k, committed)
		}
	})
	if err != nil {
		return err
	}
	if refusal != nil {
		return fmt.Errorf("job %v: %w", k.Job, refusal)
	}
	select {
	case err := <-committed:
		if err != nil {
			return fmt.Errorf("job %v: %w", k.Job, err)
		}
		return nil
	case <-p.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// declines returns why this node does not work on a defined job, or "" if it does.
func (l *loop) declines(id nonce.JobID) nonce.Cause {
	_, submitter, _ := l.board.Job(id)
	o, series := l.own[id], l.seriesOf(id)
	switch {
	case series != nil && series.held != "":
		return series.held
	case o != nil && o.held != "":
		return o.held
	case l.lacksKind(id):
		return nonce.NoKind
	case submitter != l.cfg.Self && !l.cfg.Trusted(submitter):
		return nonce.Untrusted
	case series != nil && submitter != l.cfg.Self && l.cfg.Alive != nil && !l.cfg.Alive(submitter):
		return nonce.Detached
	case l.lacksProgram(id):
		return nonce.NoProgram
	case l.hasFaultyCode(id):
		return nonce.Faulty
	case o != nil && o.full, l.hasParked(id):
		return nonce.Full
	}
	return ""
}

// hasFaultyCode reports whether the function or kind of a job can no longer be called for it.
func (l *loop) hasFaultyCode(id nonce.JobID) bool {
	if p, isExec := l.board.Program(id); isExec {
		return l.callbacks.Refuses(callbackName(p))
	}
	return isFaulty(l.board.Problem(id)) || isFaulty(l.board.ShareProblem(id))
}

// answer publishes whether this node works on a running job, and releases its cells if it does not. Taking part needs an announcement
// only in an exec job or one with shares, where it distinguishes this node from workers of earlier versions.
func (l *loop) answer(id nonce.JobID, now time.Time) {
	cause, o := l.declines(id), l.own[id]
	if cause != "" && o != nil {
		l.leave(id, now)
	}
	old, has := l.board.Status(id, l.cfg.Self)
	status := board.Status{Declined: cause, Journal: cause == "" && l.isProgram(id)}
	byOperator := o != nil && o.held != ""
	switch {
	case !byOperator && (!l.cfg.Enabled || l.leaving), cause == "" && l.board.ShareProblem(id) == nil && !l.isProgram(id):
		l.unsay(id, board.PartStatus, now)
	case has && old == status:
	case o == nil && (len(l.own) >= board.MaxWorkerJobs/2 || cause == nonce.Untrusted && !l.mayAnswerUntrusted(now)):
	default:
		l.ownOf(id)
		l.write(board.Key{Job: id, Part: board.PartStatus}, board.EncodeStatus(status), true, now)
	}
}

func (l *loop) mayAnswerUntrusted(now time.Time) bool {
	if l.untrusted.TokensAt(now) < 1 {
		return false
	}
	answered := 0
	for id := range l.own {
		if s, _ := l.board.Status(id, l.cfg.Self); s.Declined == nonce.Untrusted {
			answered++
		}
	}
	return answered < maxUntrusted && l.untrusted.AllowN(now, 1)
}

// unsay deletes this node's status or waiver of a job, if it has published one.
func (l *loop) unsay(id nonce.JobID, part board.Part, now time.Time) {
	if k := (board.Key{Job: id, Part: part}); l.own[id] != nil && l.board.Has(l.cfg.Self, k) {
		l.write(k, nil, true, now)
	}
}

// waive keeps the waiver of a running job that this node submitted up to date.
func (l *loop) waive(id nonce.JobID, workers []nonce.Worker, now time.Time) {
	want, have := l.board.Waiver(id, l.cfg.Self, workers)
	if len(want) == 0 {
		if o := l.own[id]; o != nil {
			o.stuck = time.Time{}
			l.unsay(id, board.PartWaiver, now)
		}
		return
	}
	o := l.ownOf(id)
	if o.stuck.IsZero() {
		o.stuck = now
	}
	if now.Sub(o.stuck) >= waiveAfter && !slices.Equal(want, have) {
		l.log.Warn("no worker can confirm the cells that lack shares; accepting them without proof", "job", id, "workers", len(want))
		l.write(board.Key{Job: id, Part: board.PartWaiver}, board.EncodeWaiver(want), true, now)
	}
}

// Contributions returns each worker's part in a job, sorted by worker. Workers delete their records a minute after the job has ended.
// For an unknown job, the error wraps ErrNotFound.
func (p *Pool) Contributions(ctx context.Context, id nonce.JobID) ([]nonce.Contribution, error) {
	var all []nonce.Contribution
	var known bool
	err := p.do(ctx, false, func(l *loop) {
		now := time.Now()
		known, all = l.board.State(id, nil, now) != 0, l.board.Contributions(id)
		run := l.running[id]
		for i, c := range all {
			switch {
			case run == nil || c.Excluded != "":
			case c.Worker == l.cfg.Self && l.own[id] != nil:
				all[i].Rate = l.own[id].meter.rate(now)
			case run.workers[c.Worker] != nil:
				all[i].Rate = run.workers[c.Worker].latest(now)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	if !known {
		return nil, fmt.Errorf("job %v: %w", id, ErrNotFound)
	}
	return all, nil
}

// Workers returns the live members that offer to work.
func (p *Pool) Workers() []nonce.Worker { return slices.Clone(p.cfg.Workers()) }
