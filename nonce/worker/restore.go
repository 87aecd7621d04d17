package worker

// This file restores the finished jobs of a backup as outcome records.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// Restored counts the jobs of a backup that other nodes submitted and that the network no longer knows.
type Restored struct {
	Kept       int // finished; this node is now their keeper
	NoRoom     int // finished, but beyond what one node keeps
	Unfinished int // they must be submitted again
	Removed    int // skipped, because their keys are Outdated
}

// Restore makes this node the keeper of the finished jobs in saved, the work keys of all owners in a backup, beginning with the newest.
// It returns once their outcomes are committed. With dryRun it only counts.
func (p *Pool) Restore(ctx context.Context, saved []Change, dryRun bool) (Restored, error) {
	var cfg Config
	known, jobs, bytes := map[nonce.JobID]bool{}, 0, 0
	if err := p.do(ctx, false, func(l *loop) {
		cfg = l.cfg
		for _, id := range l.board.Jobs() {
			s := l.board.OutcomeStatus(id, cfg.Self)
			known[id], jobs, bytes = true, jobs+min(s.Pages, 1), bytes+s.Bytes
		}
	}); err != nil {
		return Restored{}, err
	}
	board, now := board.NewBoard(cfg.Kinds), time.Now()
	outdated := map[nonce.ID]bool{}
	for _, c := range saved {
		outdated[c.Owner] = c.Outdated
		_, _ = board.Apply(c.Owner, c.Key, c.Value, now) // an invalid value did not count in the saved network either
	}
	var r Restored
	var writes []Write
	for _, id := range slices.Backward(board.Jobs()) {
		if def, submitter, _ := board.Job(id); known[id] || def.Attached || submitter == cfg.Self {
			continue
		}
		if job, _ := board.Progress(id, nil, now); outdated[cmp.Or(job.Keeper, job.Submitter)] {
			r.Removed++
			continue
		}
		pages := board.Outcome(id, true, nil, now)
		switch size := len(slices.Concat(pages...)); {
		case !board.State(id, nil, now).Over():
			r.Unfinished++
		case pages == nil || jobs >= maxKeptJobs || bytes+size > maxKeptBytes:
			r.NoRoom++
		default:
			r.Kept, jobs, bytes = r.Kept+1, jobs+1, bytes+size
			for n, page := range pages {
				writes = append(writes, Write{Key: outcomeKey(id, n).String(), Value: page, ContentType: "application/json"})
			}
		}
	}
	if dryRun || len(writes) == 0 {
		return r, nil
	}
	return r, p.state.Put(ctx, writes...)
}
