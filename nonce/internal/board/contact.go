package board

// This file keeps a job from failing because of an outage.
//
// Results and failed runs are published facts, but the death of a worker is only one node's view. So a node that is
// not current derives no failure, and no node fails a cell while a silent worker may still be running it.

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// SetContact replaces the Contact that later calls use. The Board keeps c.Down.
func (b *Board) SetContact(c nonce.Contact) { b.contact = c }

// verdict returns the state that this node may show and record.
func (j *job) verdict(v view) nonce.State {
	if j.contact.Behind && j.over() == 0 {
		return nonce.Running
	}
	return j.state(v)
}

// mayStillRun reports whether a worker that is not live may be running the cells of its lease in an exec job. It ends
// its runs at the timeout in that lease. A result that arrives even later still counts.
func (j *job) mayStillRun(w nonce.ID, now time.Time) bool {
	r := j.workers[w]
	return !j.contact.Down[w] && now.Sub(r.started) <= r.lease.Program.Timeout
}

// outage returns why a job in which no live worker holds a cell has not failed, or the zero Waiting.
func (v view) outage() nonce.Waiting {
	if v.j.state(v) == nonce.Failed {
		return nonce.Waiting{Cause: nonce.NotCurrent}
	}
	if v.program == nil {
		return nonce.Waiting{}
	}
	var w nonce.Waiting
	for id, cells := range v.program.silent {
		if !cells.intersect(v.program.failed).Empty() {
			w = nonce.Waiting{Cause: nonce.Unreachable, Workers: append(w.Workers, id)}
		}
	}
	slices.SortFunc(w.Workers, nonce.ID.Compare)
	return w
}
