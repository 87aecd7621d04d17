package worker

// This file lets the running programs finish before this node pauses or stops. The node publishes nothing about that: other workers
// would take over the running cells of one that declines the job.

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// draining is one call of Drain.
type draining struct {
	job      nonce.JobID // zero for all jobs
	idle     chan struct{}
	reported bool // idle is closed
}

func (d *draining) covers(id nonce.JobID) bool { return d.job == id || d.job == nonce.JobID{} }

// Drain keeps this node from starting programs of the job id, or of any job if id is zero, until resume is called. idle is closed when
// those that are running have ended, or the pool has stopped. Pause and Release then interrupt nothing, and commit the last results.
// Searches are not affected.
func (p *Pool) Drain(ctx context.Context, id nonce.JobID) (idle <-chan struct{}, resume func(), err error) {
	d := &draining{job: id, idle: make(chan struct{})}
	resume = func() {
		_ = p.do(context.WithoutCancel(ctx), true, func(l *loop) { // a pool that has stopped has nothing to resume
			l.runs.drains = slices.DeleteFunc(l.runs.drains, func(other *draining) bool { return other == d })
			l.assignAt, l.stale = time.Time{}, true
		})
	}
	err = p.do(ctx, true, func(l *loop) {
		l.runs.drains = append(l.runs.drains, d)
		for _, r := range l.runs.queued {
			if d.covers(r.job) && l.holds(r) {
				l.drop(r.job, []uint64{r.cell.Index}, time.Now())
			}
		}
	})
	if err != nil {
		resume()
		return nil, nil, err
	}
	return d.idle, resume, nil
}

func (l *loop) isDraining(id nonce.JobID) bool {
	return slices.ContainsFunc(l.runs.drains, func(d *draining) bool { return d.covers(id) })
}

// endDrains releases the callers of Drain when the pool stops.
func (l *loop) endDrains() {
	l.runs.active = nil
	l.reportIdle()
}

// reportIdle closes the channel of each call of Drain whose programs have ended.
func (l *loop) reportIdle() {
	for _, d := range l.runs.drains {
		if !d.reported && !slices.ContainsFunc(l.runs.active, func(r *execution) bool { return d.covers(r.job) }) {
			d.reported = true
			close(d.idle)
		}
	}
}
