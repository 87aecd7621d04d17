package board

import (
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
)

// An attached job belongs to a running client of its submitter, such as a miner, which replaces it many times. It is searched only while
// that client runs, and is not listed after it has been withdrawn.

// Attached reports whether id is an attached job that is defined or was recently withdrawn.
func (b *Board) Attached(id nonce.JobID) bool { return b.jobs[id] != nil && b.jobs[id].def.Attached }

// replaced reports whether j is an attached job that has been withdrawn.
func (j *job) replaced() bool { return j.def.Attached && !j.defined }

// listReplaced remembers a withdrawn attached job for a while, so that its workers delete their records. Such jobs have their own list,
// because they would soon push all others out of Board.withdrawn.
func (b *Board) listReplaced(j *job) {
	j.hidden = true
	if slices.Contains(b.replaced, j.id) {
		return
	}
	if b.replaced = append(b.replaced, j.id); len(b.replaced) <= maxWithdrawn {
		return
	}
	if old := b.jobs[b.replaced[0]]; old != nil && !old.defined {
		old.ended, old.frozen = 0, nonce.Progress{}
		b.forget(old)
	}
	b.replaced = slices.Delete(b.replaced, 0, 1)
}
