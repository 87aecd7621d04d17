package worker

// This file reports the jobs of kinds that this node lacks, to their submitters and to callers.

import (
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

func (l *loop) lacksKind(id nonce.JobID) bool {
	_, lacks := l.board.UnknownJob(id)
	return lacks
}

// declineUnknown answers such jobs of trusted submitters until these claim that the job has ended.
func (l *loop) declineUnknown(now time.Time) {
	for _, id := range l.board.UnknownJobs() {
		job, _ := l.board.UnknownJob(id)
		_, _, _, _, ended := l.board.Said(id, job.Submitter)
		switch {
		case ended, l.board.OutcomeStatus(id, job.Submitter).Pages > 0:
			l.unsay(id, board.PartStatus, now)
			if o := l.own[id]; o != nil && o.loaded.IsZero() {
				delete(l.own, id) // the answer was its only record
			}
		case job.Submitter == l.cfg.Self, l.cfg.Trusted(job.Submitter):
			l.answer(id, now)
		}
	}
}

// notFound returns the error for a job that has no state on the board.
func (l *loop) notFound(id nonce.JobID) error {
	if job, lacks := l.board.UnknownJob(id); lacks {
		_, err := l.cfg.Kinds.Find(job.Kind)
		return &JobError{Err: fmt.Errorf("use a node that has the job's kind: %w", err)}
	}
	return ErrNotFound
}
