package board

// This file holds the jobs of kinds that this node lacks. They stay undefined, so that no result, done cell or outcome
// of theirs counts here. The Board keeps only what it needs to say so.

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
)

type unknownJob struct {
	nonce.Progress
	epoch uint64
}

// noteUnknown records a valid definition whose kind is missing. It counts towards its owner's MaxJobs.
func (b *Board) noteUnknown(owner nonce.ID, id nonce.JobID, def nonce.Job) {
	b.defines[owner]++
	b.unknown[id] = unknownJob{epoch: b.epoch,
		ID: id, Name: def.Name, Kind: def.Kind, Submitter: owner, Submitted: def.Submitted, Priority: def.Weight(),
		Range: def.Range, Target: def.Target, Stop: def.Stop, Cell: def.Cell, Cells: def.Cells().Count(),
		Total: def.Range.Len(), State: nonce.Unknown}
}

// dropUnknown forgets the job if it is owner's, and reports whether it was.
func (b *Board) dropUnknown(owner nonce.ID, id nonce.JobID) bool {
	if u, ok := b.unknown[id]; !ok || u.Submitter != owner {
		return false
	}
	delete(b.unknown, id)
	release(b.defines, owner)
	return true
}

// UnknownJobs returns the jobs whose kind the Board lacks, sorted by ID. Jobs does not list them.
func (b *Board) UnknownJobs() []nonce.JobID {
	return slices.SortedFunc(maps.Keys(b.unknown), nonce.JobID.Compare)
}

// UnknownJob describes a job whose kind the Board lacks. Its state is Unknown. ok is false for any other job.
func (b *Board) UnknownJob(id nonce.JobID) (p nonce.Progress, ok bool) {
	u, ok := b.unknown[id]
	return u.Progress, ok
}
