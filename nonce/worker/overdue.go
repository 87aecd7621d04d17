package worker

// This file finds the cells of slow workers that this node repeats.

import (
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// untimedShare is the part of its timeout that a program is assumed to take until it has run on this node (guess).
const untimedShare = 20

// overdue returns up to most cells to repeat, for a job in which this node has nothing else to do.
func (l *loop) overdue(id nonce.JobID, workers []nonce.Worker, now time.Time, most int) []board.Cell {
	cells, next := l.board.Overdue(id, l.cfg.Self, workers, now, l.cellTime(id))
	l.wakeAt(next)
	return cells[:min(len(cells), most)]
}

// cellTime estimates how long one cell of a job takes on this node.
func (l *loop) cellTime(id nonce.JobID) time.Duration {
	if o := l.own[id]; o != nil && o.usage.typical > 0 {
		return o.usage.typical
	}
	if p, isProgram := l.board.Program(id); isProgram {
		return l.cfg.Programs[p.Name].Timeout / untimedShare
	}
	def, _, _ := l.board.Job(id)
	seconds := float64(def.Cells().At(0).Len()) / l.board.Problem(id).Rate()
	return time.Duration(min(seconds, nonce.MaxRunTime.Seconds()) * float64(time.Second))
}

// reportLastCells publishes progress at once when a job has no open cells, or idle workers would repeat finished ones.
func (l *loop) reportLastCells(id nonce.JobID, workers []nonce.Worker, now time.Time) {
	if l.urgent {
		return
	}
	if key := (board.Key{Job: id, Part: board.PartLease}).String(); l.pending[key].revision > l.sending[key] {
		l.urgent = l.board.InLastCells(id, workers, now)
	}
}
