package worker

// This file keeps results that exceed this node's quota from holding up its other writes. The node parks them, and declines their job
// until they fit, so that other workers can take its cells.

import (
	"maps"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// parkedRetry is the time between attempts to commit the parked writes (guess).
const parkedRetry = 10 * time.Second

// park takes the journal pages out of the pending writes if err says that they exceed the quota. The first failure of a commit does not
// count, because an outcome record may have caused it.
func (l *loop) park(err error, now time.Time) {
	if !l.overQuota(err) || l.failures < 2 {
		return
	}
	for key, p := range l.pending {
		if p.key.Part == board.PartJournal && !p.write.Delete {
			l.parked[key], l.unparkAt, l.stale = p, now.Add(parkedRetry), true
			delete(l.pending, key)
			l.failures, l.urgent = 0, true // the other writes need no backoff
		}
	}
}

func (l *loop) overQuota(err error) bool {
	state, ok := l.state.(limited)
	return ok && state.OverQuota(err)
}

// retryParked adds the parked writes to the next commit when that is due. They stay parked until it succeeds.
func (l *loop) retryParked(now time.Time) {
	if len(l.parked) == 0 {
		return
	}
	if !now.Before(l.unparkAt) {
		maps.Copy(l.pending, l.parked)
		l.unparkAt = now.Add(parkedRetry)
	}
	l.wakeAt(l.unparkAt)
}

// hasParked reports whether results of the job wait for room in the quota.
func (l *loop) hasParked(id nonce.JobID) bool {
	for _, p := range l.parked {
		if p.key.Job == id {
			return true
		}
	}
	return false
}
