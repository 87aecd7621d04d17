package worker

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// The keys of finished jobs count against the quota of their owners. Two rules keep them from blocking other writes: a submitter keeps
// only a limited amount of them, and a State may delete them when it needs the space.

const (
	// finishedBytes bounds the finished searches that a submitter keeps: half of an owner's quota.
	finishedBytes = 512 << 10
	// finishedProgramBytes is the same for exec jobs, whose results are costly to repeat: half of the quota in a trusted network.
	finishedProgramBytes = 32 << 20
	resultBytes          = 170 // of a result in the end of a job; a worker's own record of it is smaller
	jobBytes             = 768 // of a job's other keys, without the payload. Guess
)

// reclaimer is a State that can delete keys of this node when a write would otherwise exceed the quota. Implementing it is optional.
type reclaimer interface {
	// SetExpendable replaces the list of key prefixes that may be deleted. The keys under one prefix must be deleted together, and
	// earlier prefixes first. An error means that the State has stopped.
	SetExpendable(ctx context.Context, prefixes []string) error
}

// ownFinished lists the jobs that this node submitted and that are over, oldest first. It omits attached jobs, whose results must stay
// until their client has them.
func (l *loop) ownFinished(workers []nonce.Worker, now time.Time) []nonce.JobID {
	return slices.DeleteFunc(l.board.Jobs(), func(id nonce.JobID) bool {
		_, submitter, defined := l.board.Job(id)
		return !defined || submitter != l.cfg.Self || l.board.Attached(id) || !l.board.State(id, workers, now).Over()
	})
}

// trimFinished withdraws this node's oldest finished jobs beyond their limit, but never the newest. Their workers then delete
// their keys too.
func (l *loop) trimFinished(finished []nonce.JobID, now time.Time) {
	searches, programs := finishedBytes, finishedProgramBytes
	for i, id := range slices.Backward(finished) {
		def, _, _ := l.board.Job(id)
		left, size := &searches, resultBytes*l.board.Results(id)
		if l.isProgram(id) {
			left, size = &programs, l.board.StoredBytes(id)
		}
		if *left -= jobBytes + 2*len(def.Payload) + size; *left < 0 && i < len(finished)-1 {
			l.deleteDefinition(id, now)
		}
	}
}

// offerFinished tells the State which keys it may delete: first this node's records as a worker where the end of the job repeats
// them, and then its own finished jobs, oldest first.
func (l *loop) offerFinished(finished []nonce.JobID) {
	var prefixes []string
	for _, id := range l.jobsTouched() {
		o := l.own[id]
		if !o.obsolete.IsZero() {
			prefixes = append(prefixes, definitionKey(id)+"/journal/")
		}
		if !o.told.IsZero() && !o.thin {
			prefixes = append(prefixes, board.Key{Job: id, Part: board.PartFound}.String(), definitionKey(id)+"/done/")
		}
	}
	for _, id := range finished {
		if o := l.own[id]; o == nil || o.draft == nil && o.recordDue.IsZero() { // a job must not be deleted to make room for its own record
			prefixes = append(prefixes, definitionKey(id))
		}
	}
	if slices.Equal(prefixes, l.offered) {
		return
	}
	l.offered = prefixes
	select {
	case <-l.offers: // replaced before it was passed on
	default:
	}
	l.offers <- prefixes
}

// passOffers hands the lists of offerFinished to the State, so that the loop never waits for it.
func (l *loop) passOffers(ctx context.Context, state reclaimer) {
	for {
		select {
		case <-ctx.Done():
			return
		case prefixes := <-l.offers:
			if state.SetExpendable(ctx, prefixes) != nil {
				return
			}
		}
	}
}
