package worker

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// What this node published in an earlier process comes with the first snapshot, or at any later time from an import or from a peer.

// resume continues from the keys of this node in the first snapshot.
func (l *loop) resume(now time.Time) {
	for _, id := range l.board.WorksOn(l.cfg.Self) {
		l.reload(id, now)
		l.recoverLease(id, now)
	}
}

// recovered continues from a key of this node that this process did not write. The board has it already.
func (l *loop) recovered(k board.Key, deleted bool, now time.Time) {
	if k.Part == 0 || k.Part == board.PartDefinition || deleted && l.own[k.Job] == nil {
		return
	}
	l.reload(k.Job, now)
	if k.Part == board.PartLease {
		l.recoverLease(k.Job, now)
	}
}

// reload takes this node's results, done cells and end of a job from the board.
func (l *loop) reload(id nonce.JobID, now time.Time) {
	o := l.ownOf(id)
	l.writeFound(id, o, now)
	if s, _ := l.board.Status(id, l.cfg.Self); s.Declined == nonce.Paused || s.Declined == nonce.Refused {
		*l.held(id) = s.Declined
	}
	_, hasLease, segments, found, ended := l.board.Said(id, l.cfg.Self)
	o.found, o.hasLease, o.ended, o.full = found, hasLease, ended, o.full || len(found) >= nonce.MaxResults && !l.isProgram(id)
	o.loaded, o.thin, o.segments = now, false, nil
	for _, n := range slices.Sorted(maps.Keys(segments)) {
		for len(o.segments) <= n {
			o.segments = append(o.segments, board.RangeSet{})
		}
		o.segments[n] = segments[n]
	}
}

// recoverLease marks as lost the cells that an earlier process leased and did not finish.
func (l *loop) recoverLease(id nonce.JobID, now time.Time) {
	lease, hasLease, _, _, _ := l.board.Said(id, l.cfg.Self)
	if !hasLease {
		return
	}
	if lease.Program.Timeout > 0 {
		l.recoverRuns(id, lease, now)
		return
	}
	o, lost := l.own[id], lease.Lost.Union(lease.Cells)
	for _, done := range o.segments {
		lost = lost.Subtract(done)
	}
	o.lease.Lost = first(lost, board.MaxLease)
	l.writeLease(id, o, true, now)
	if !l.cfg.Enabled || l.leaving {
		l.leave(id, now)
	}
}

// first is the n lowest numbers of s.
func first(s board.RangeSet, n int) board.RangeSet {
	var out board.RangeSet
	for x := range s.Values() {
		if n--; n < 0 {
			break
		}
		out = out.Union(board.Single(x))
	}
	return out
}
