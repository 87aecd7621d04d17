package board

import (
	"cmp"

	"github.com/p2pnode/p2pnode/nonce"
)

// noteRemoval hides a withdrawn job if its submitter or keeper has asked for that. The job stays hidden when the status is deleted.
func (j *job) noteRemoval() {
	if r := j.workers[cmp.Or(j.frozen.Keeper, j.submitter)]; j.ended != 0 && r != nil && r.status.Declined == nonce.Removed {
		j.hidden = true
	}
}

// Hide marks a withdrawn job as removed on this Board only. It does nothing for other jobs.
func (b *Board) Hide(id nonce.JobID) {
	if j := b.jobs[id]; j != nil && j.ended != 0 {
		j.hidden = true
	}
}

// Hidden reports whether a withdrawn job was removed, by its submitter or with Hide, and should not be shown. The Board still lists the job,
// so that its workers delete their records.
func (b *Board) Hidden(id nonce.JobID) bool { return b.jobs[id] != nil && b.jobs[id].hidden }
