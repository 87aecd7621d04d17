package worker

// This file holds the calls of a Pool that concern exec jobs: the room for their results, their outputs, and retries.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// Errors of exec jobs that callers may test for.
var (
	ErrNoRoom       = errors.New("the job does not fit into this node's quota")
	ErrNotRetryable = errors.New("a job that was deleted, or a search that has failed, cannot be retried")
	ErrOutputsGone  = errors.New("its outputs were deleted")
)

// leastItemRoom is the room that a list needs for each item, which allows an output of 8 bytes.
const leastItemRoom = 32

// limited is a State with a quota. Implementing it is optional.
type limited interface {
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
	job.Room = board.MaxRoom
	state, ok := p.state.(limited)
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
// item, also while it runs; a range has one for each result, each failed cell and, once the job has failed or was canceled, each
// part that it did not reach. Errors wrap ErrNotFound or ErrOutputsGone.
func (p *Pool) Outputs(ctx context.Context, id nonce.JobID, from uint64, limit int) ([]nonce.Output, error) {
	var outputs []nonce.Output
	var kept bool
	var missing error
	var open func(string, nonce.ID) string
	err := p.do(ctx, false, func(l *loop) {
		workers, now := l.cfg.Workers(), time.Now()
		if l.board.State(id, workers, now) == nonce.Unknown || l.board.Hidden(id) {
			missing = l.notFound(id)
		}
		outputs, kept = l.board.Outputs(id, from, limit, workers, now)
		open = p.cfg.opener(l.board.Submitter(id))
	})
	switch {
	case err != nil:
		return nil, err
	case missing != nil:
		return nil, fmt.Errorf("job %v: %w", id, missing)
	case !kept:
		return nil, fmt.Errorf("job %v: %w", id, ErrOutputsGone)
	}
	for i, o := range outputs {
		if o.Failure.Sealed != "" {
			outputs[i].Failure.Stderr = open(o.Failure.Sealed, o.Worker)
		}
	}
	return deep.Copy(outputs), nil
}

// Retry continues a canceled job or a failed exec job of this node. Each unfinished cell has its full number of attempts. The job keeps
// its ID and, unless its workers were split, its results. Retry returns once that is committed locally, and does nothing for a job that
// is done or exhausted. Errors wrap ErrNotFound, ErrNotSubmitter, ErrRunning, ErrNotRetryable or ErrNoRoom.
func (p *Pool) Retry(ctx context.Context, id nonce.JobID) error {
	return p.change(ctx, outcomeKey(id, 0), func(l *loop, now time.Time) error {
		job, known := l.progress(id)
		switch _, _, defined := l.board.Job(id); {
		case !known:
			return l.notFound(id)
		case job.State == nonce.Done || job.State == nonce.Exhausted:
			return nil
		case job.Submitter != l.cfg.Self:
			return ErrNotSubmitter
		case !defined, job.State == nonce.Failed && job.Exec.Name == "":
			return ErrNotRetryable
		case job.State == nonce.Running:
			return ErrRunning
		}
		return l.publishOutcome(id, l.board.Retry(id, l.cfg.Workers(), now), now)
	})
}
