package worker

// This file publishes outcome records, which keep a job's progress or its end when the keys that show it disappear with their owner.
//
// Every node that sees such a key go makes a draft: a record that is only on its own board. It publishes the draft after a random delay,
// unless another node was first. If several records are published, all but the one that counts are deleted again.

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// All are guesses.
const (
	// failureGrace is how long a job must look failed before its submitter records that. It can look so for a moment while the submitter
	// learns which workers are alive.
	failureGrace  = 3 * time.Second
	draftDelay    = 100 * time.Millisecond // least delay of a draft, in which the other keys of a retired owner go
	draftSpread   = 2 * time.Second        // longest random delay on top of that
	draftRetry    = time.Minute            // after a draft could not be published
	supersededFor = time.Minute            // a published record stays, so that its deletion does not overtake the better one
	maxKeptJobs   = board.MaxWorkerJobs / 4
	maxKeptBytes  = 36 << 20 // the largest list with its outputs, and about half of the quota in a trusted network
)

// draft is an outcome record of this node that is not committed yet.
type draft struct {
	pages [][]byte
	check time.Time // when to compare it with the records of others; zero once that has passed
	due   time.Time
	sent  bool // the pages are in the outbox
}

func outcomeKey(id nonce.JobID, page int) board.Key {
	return board.Key{Job: id, Part: board.PartOutcome, Segment: page}
}

// beforeDeletion is called before the board learns that another owner's key k is gone.
func (l *loop) beforeDeletion(k board.Key, c Change, now time.Time) {
	_, submitter, defined := l.board.Job(k.Job)
	ofSubmitter, status := defined && c.Owner == submitter, l.board.OutcomeStatus(k.Job, c.Owner)
	switch {
	case l.board.Attached(k.Job) && submitter != l.cfg.Self: // its result is of use only to its client
	case !c.Retired:
		if ofSubmitter && k.Part == board.PartDefinition {
			l.dropOutcome(k.Job, now)
		}
		return
	case l.own[k.Job] != nil && l.own[k.Job].draft != nil && l.own[k.Job].retired == c.Owner:
		return // the draft was made before the owner's first key went
	case !ofSubmitter && (l.isProgram(k.Job) || !defined) && status.Ended && !status.Counts:
		return // another owner's record has all that goes
	case submitter == l.cfg.Self:
		l.draftWithout(k.Job, c, draftDelay, now)
	case l.cfg.Keep:
		l.draftWithout(k.Job, c, draftDelay+rand.N(draftSpread), now)
	case defined:
		l.draftWithout(k.Job, c, draftRetry, now) // the job must read the same until a keeper has its record
	}
	if o := l.own[k.Job]; o != nil {
		o.retired = c.Owner
		if ofSubmitter && o.draft != nil && l.board.State(k.Job, nil, now).Over() {
			o.recordsUntil = now.Add(thinAfter)
		}
	}
}

// recordEnd drafts the outcome of a job of this node that has no end record. A failed job must have looked so for failureGrace. The
// record of a canceled job waits as long before it is renewed, so that it takes the last reports of all workers at once.
func (l *loop) recordEnd(id nonce.JobID, state nonce.State, now time.Time) {
	_, submitter, _ := l.board.Job(id)
	switch {
	case submitter != l.cfg.Self || !l.board.NeedsOutcome(id, state):
		if o := l.own[id]; o != nil {
			o.recordDue = time.Time{}
		}
	case l.ownOf(id).recordDue.IsZero() && (state == nonce.Failed || state == nonce.Canceled):
		l.own[id].recordDue = now.Add(failureGrace)
	case !now.Before(l.own[id].recordDue):
		l.own[id].recordDue = now.Add(draftRetry)
		l.draftPages(id, l.board.Outcome(id, false, l.cfg.Workers(), now), 0, now)
	}
}

// draftWithout drafts the record that a job needs before c removes a key of a departed owner.
func (l *loop) draftWithout(id nonce.JobID, c Change, delay time.Duration, now time.Time) {
	workers := l.cfg.Workers()
	pages, partial := l.board.PartialOutcome(id, l.cfg.Self, c.Owner, workers, now)
	_, submitter, defined := l.board.Job(id)
	standalone := defined && c.Owner == submitter
	if goesOn := partial || l.board.State(id, workers, now) == nonce.Running && !standalone; c.Revoked && goesOn {
		return
	}
	if !partial {
		pages = l.board.Outcome(id, standalone, workers, now)
	}
	l.draftPages(id, pages, delay, now)
}

// publishOutcome replaces the record of a job that this node submitted, with the next commit.
func (l *loop) publishOutcome(id nonce.JobID, pages [][]byte, now time.Time) error {
	switch {
	case pages == nil:
		return ErrNoRoom
	case len(pages) == 0:
		l.dropOutcome(id, now)
	default:
		l.draftPages(id, pages, 0, now)
		l.settleOutcome(id, now)
	}
	return nil
}

// draftPages puts this node's record of a job on the board, unless pages is nil.
func (l *loop) draftPages(id nonce.JobID, pages [][]byte, delay time.Duration, now time.Time) {
	if pages == nil {
		return
	}
	o, before := l.ownOf(id), l.board.OutcomeStatus(id, l.cfg.Self)
	if o.draft == nil {
		o.published = before.Pages
	}
	o.draft = &draft{pages: pages, check: now.Add(min(delay, draftDelay)), due: now.Add(delay)}
	for len(o.draft.pages) < max(before.Pages, o.published) {
		o.draft.pages = append(o.draft.pages, nil)
	}
	for n, page := range o.draft.pages {
		l.apply(l.cfg.Self, outcomeKey(id, n).String(), page, now)
	}
}

// settleOutcome publishes this node's record of a job when it is due, and deletes it when it is no longer needed.
func (l *loop) settleOutcome(id nonce.JobID, now time.Time) {
	o, status := l.own[id], l.board.OutcomeStatus(id, l.cfg.Self)
	d := o.draft
	switch {
	case !status.Superseded || d != nil:
		o.dropDue = time.Time{}
	case o.dropDue.IsZero():
		o.dropDue = now.Add(supersededFor)
	}
	if d != nil {
		if now.Before(d.check) {
			return
		}
		d.check = time.Time{}
	}
	switch {
	case now.Before(o.dropDue):
	case status.Superseded, d != nil && o.published == 0 && status.Matched:
		l.dropOutcome(id, now)
	case d == nil, d.sent, now.Before(d.due):
	case !l.mayKeep(id) && !status.Ended:
		l.dropOutcome(id, now) // the cells of the retired worker run again
	case !l.mayKeep(id):
		l.log.Warn("no node has recorded the outcome of a finished job, and this node does not keep it: remove old jobs with 'work rm', "+
			"or set state.keep (worker.Config.Keep in Go)", "job", id)
		l.dropOutcome(id, now)
	default:
		d.sent, o.published = true, len(d.pages)
		for n, page := range d.pages {
			l.write(outcomeKey(id, n), page, true, now)
		}
	}
}

// mayKeep reports whether this node may publish its draft for a job.
func (l *loop) mayKeep(id nonce.JobID) bool {
	if _, submitter, _ := l.board.Job(id); submitter == l.cfg.Self || l.own[id].published > 0 {
		return true
	}
	jobs, bytes := 0, 0
	for other, o := range l.own {
		if s := l.board.OutcomeStatus(other, l.cfg.Self); s.Pages > 0 && (other == id || o.draft == nil || o.published > 0) {
			jobs, bytes = jobs+1, bytes+s.Bytes
		}
	}
	return l.cfg.Keep && jobs <= maxKeptJobs && bytes <= maxKeptBytes
}

// dropOutcome deletes this node's record of a job.
func (l *loop) dropOutcome(id nonce.JobID, now time.Time) {
	o := l.own[id]
	if o == nil {
		return
	}
	for n := range max(o.published, l.board.OutcomeStatus(id, l.cfg.Self).Pages) {
		if o.draft == nil || n < o.published {
			l.write(outcomeKey(id, n), nil, true, now)
		} else {
			l.apply(l.cfg.Self, outcomeKey(id, n).String(), nil, now)
		}
	}
	o.draft, o.published, o.dropDue = nil, 0, time.Time{}
}

// draftsPut ends the drafts in the commit that has just returned. If it failed, they leave the outbox for a while: they may exceed the
// quota, and must not hold up the writes of running jobs.
func (l *loop) draftsPut(err error, now time.Time) {
	for id, o := range l.own {
		if o.draft == nil || !o.draft.sent || l.sending[outcomeKey(id, 0).String()] != l.pending[outcomeKey(id, 0).String()].revision {
			continue
		}
		if err == nil {
			o.draft = nil
			continue
		}
		for n := range o.draft.pages {
			delete(l.pending, outcomeKey(id, n).String())
		}
		if l.overQuota(err) {
			l.endWaits(outcomeKey(id, 0).String(), ErrNoRoom)
		}
		o.draft.sent, o.draft.due, l.stale = false, now.Add(draftRetry), true
	}
}

// publishDrafts publishes the drafts without further delay, because this node is about to stop.
func (l *loop) publishDrafts(now time.Time) {
	for _, id := range l.jobsTouched() {
		if d := l.own[id].draft; d != nil {
			d.check, d.due = now, now
			l.settleOutcome(id, now)
		}
	}
}

// wakeForOutcomes makes the loop plan again when the next draft, record or deletion of a journal is due.
func (l *loop) wakeForOutcomes(now time.Time) {
	for _, o := range l.own {
		due := o.recordDue
		if o.draft != nil && !o.draft.sent {
			due = cmp.Or(o.draft.check, o.draft.due)
		}
		l.wakeAt(due)
		if now.Before(o.recordsUntil) {
			l.wakeAt(o.recordsUntil)
		}
		l.wakeAt(o.dropDue)
		if !o.obsolete.IsZero() {
			l.wakeAt(o.obsolete.Add(thinAfter))
		}
	}
}
