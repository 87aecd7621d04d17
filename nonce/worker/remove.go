package worker

import (
	"context"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// removalNotice is how long a submitter publishes that it has removed a job. That is long enough for a lost rumor to be repaired (guess).
const removalNotice = 10 * time.Second

// Remove deletes a finished job that this node submitted, with its results. All connected nodes stop listing it, and its workers delete
// their records. If another node submitted the job and has already deleted it, Remove hides it on this node only. Errors wrap ErrNotFound,
// ErrNotSubmitter or ErrRunning. If the submitter has gone, the job's keeper takes its place.
func (p *Pool) Remove(ctx context.Context, id nonce.JobID) error {
	return p.changeStatus(ctx, id, func(l *loop, now time.Time) error {
		job, known := l.progress(id)
		_, _, defined := l.board.Job(id)
		outcome := l.board.OutcomeStatus(id, l.cfg.Self)
		switch {
		case !known:
			return l.notFound(id)
		case !defined && outcome.Counts:
		case !defined && outcome.Recorded, job.Submitter != l.cfg.Self && defined:
			return ErrNotSubmitter
		case job.Submitter != l.cfg.Self:
			l.board.Hide(id)
			return nil
		case !job.State.Over():
			return ErrRunning
		case defined:
			l.deleteDefinition(id, now)
		}
		l.dropOutcome(id, now)
		l.ownOf(id).noticeUntil = now.Add(removalNotice)
		l.write(board.Key{Job: id, Part: board.PartStatus}, board.EncodeStatus(board.Status{Declined: nonce.Removed}), true, now)
		return nil
	})
}

// deleteDefinition withdraws a job that this node submitted, with the next commit.
func (l *loop) deleteDefinition(id nonce.JobID, now time.Time) {
	l.canceled[id] = true
	l.enqueue(board.Key{Job: id, Part: board.PartDefinition}, nil, true, now)
	l.stale = true
}

// noticesRemoval reports whether this node has a notice of a removal to delete later.
func (l *loop) noticesRemoval() bool {
	for _, o := range l.own {
		if !o.noticeUntil.IsZero() {
			return true
		}
	}
	return false
}
