package nonce

// This file keeps a job from failing because of an outage.
//
// Results and failed runs are published facts, but the death of a worker is only one node's view. So a node that is
// not current derives no failure, and no node fails a cell while a silent worker may still be running it.

import (
	"slices"
	"time"
)

// Contact qualifies a node's list of live workers. The zero value is that of a node that is current.
type Contact struct {
	Behind bool        // the node is cut off or has not synced, so it may lack keys and take live workers for dead
	Down   map[ID]bool // the members that are known to have stopped, as opposed to being silent
}

// SetContact replaces the Contact that later calls use. The Board keeps c.Down.
func (b *Board) SetContact(c Contact) { b.contact = c }

// verdict returns the state that this node may show and record.
func (j *job) verdict(v view) State {
	if j.contact.Behind && j.over() == 0 {
		return Running
	}
	return j.state(v)
}

// mayStillRun reports whether a worker that is not live may be running the cells of its lease in an exec job. It ends
// its runs at the timeout in that lease. A result that arrives even later still counts.
func (j *job) mayStillRun(w ID, now time.Time) bool {
	r := j.workers[w]
	return !j.contact.Down[w] && now.Sub(r.started) <= r.lease.Program.Timeout
}

// outage returns why a job in which no live worker holds a cell has not failed, or the zero Waiting.
func (v view) outage() Waiting {
	if v.j.state(v) == Failed {
		return Waiting{Cause: NotCurrent}
	}
	if v.program == nil {
		return Waiting{}
	}
	var w Waiting
	for id, cells := range v.program.silent {
		if !cells.intersect(v.program.failed).Empty() {
			w = Waiting{Cause: Unreachable, Workers: append(w.Workers, id)}
		}
	}
	slices.SortFunc(w.Workers, ID.Compare)
	return w
}
