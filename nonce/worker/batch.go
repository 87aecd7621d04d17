package worker

// This file holds the calls of a Pool that concern exec jobs: the room for their results, their outputs, and retries.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// Errors of exec jobs that callers may test for.
var (
	ErrNoRoom       = errors.New("the job does not fit into this node's quota")
	ErrNotRetryable = errors.New("only a failed job that runs a program can be retried")
	ErrOutputsGone  = errors.New("its outputs were deleted")
)

// leastItemRoom is the room that a list needs for each item, which allows an output of 8 bytes.
const leastItemRoom = 32

// Limited is a State with a quota. Implementing it is optional.
type Limited interface {
	// FreeBytes returns how much this node may still write, including what a Reclaimer would delete.
	FreeBytes(ctx context.Context) (int, error)
	// OverQuota reports whether an error of Put means that the writes exceed the quota.
	OverQuota(err error) bool
}

// setRoom sets the room of an exec job whose list has the given pages. It is a third of the quota that they leave: this node may hold the
// results both as a worker and in the outcome record, and their encoding adds a third.
func (p *Pool) setRoom(ctx context.Context, job *nonce.Job, input [][]byte) error {
	if job.Kind != (nonce.ExecKind{}).Name() {
		return nil
	}
	job.Room = nonce.MaxRoom
	state, ok := p.state.(Limited)
	if !ok {
		return nil
	}
	free, err := state.FreeBytes(ctx)
	if err != nil {
		return err
	}
	size := 0
	for _, page := range input {
		size += len(page)
	}
	if need := size + 3*leastItemRoom*max(len(job.Items), 1); need > free {
		return fmt.Errorf("%w: its input and results need at least %d KiB, and %d KiB are free", ErrNoRoom, need>>10+1, max(free, 0)>>10)
	}
	job.Room = min(job.Room, (free-size)/3)
	return nil
}

// Outputs returns up to limit outputs of a job in the order of its input, beginning at the index or nonce from. A list has one for each
// item, also while it runs; a range has one for each result and each failed cell. Errors wrap ErrNotFound or ErrOutputsGone.
func (p *Pool) Outputs(ctx context.Context, id nonce.JobID, from uint64, limit int) ([]nonce.Output, error) {
	var outputs []nonce.Output
	var kept bool
	var missing error
	err := p.do(ctx, false, func(l *loop) {
		workers, now := l.cfg.Workers(), time.Now()
		if l.board.State(id, workers, now) == nonce.Unknown || l.board.Hidden(id) {
			missing = l.notFound(id)
		}
		outputs, kept = l.board.Outputs(id, from, limit, workers, now)
	})
	switch {
	case err != nil:
		return nil, err
	case missing != nil:
		return nil, fmt.Errorf("job %v: %w", id, missing)
	case !kept:
		return nil, fmt.Errorf("job %v: %w", id, ErrOutputsGone)
	}
	return outputs, nil
}

// Retry runs the unfinished cells of a failed exec job of this node again, each with its full number of attempts. The job keeps its ID and
// its results. Retry returns once that is committed locally, and does nothing for a job that has ended without failing. Errors wrap
// ErrNotFound, ErrNotSubmitter, ErrRunning, ErrNotRetryable or ErrNoRoom.
func (p *Pool) Retry(ctx context.Context, id nonce.JobID) error {
	return p.change(ctx, outcomeKey(id, 0), func(l *loop, now time.Time) error {
		job, known := l.progress(id)
		switch _, submitter, _ := l.board.Job(id); {
		case !known:
			return l.notFound(id)
		case job.State == nonce.Done || job.State == nonce.Exhausted:
			return nil
		case job.State == nonce.Canceled || job.Exec.Name == "":
			return ErrNotRetryable
		case submitter != l.cfg.Self:
			return ErrNotSubmitter
		case job.State == nonce.Running:
			return ErrRunning
		}
		pages := l.board.Retry(id, l.cfg.Workers(), now)
		if pages == nil {
			return ErrNoRoom
		}
		l.draftPages(id, pages, 0, now)
		l.settleOutcome(id, now)
		return nil
	})
}
