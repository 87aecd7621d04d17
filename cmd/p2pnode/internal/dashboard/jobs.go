package dashboard

// This file reads the jobs, and the map of their cells.

import (
	"context"
	"slices"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/records"
)

const (
	fewJobs    = 6    // unless the page asks for all; no more have a team and a map
	maxResults = 100  // of one job
	maxSlots   = 256  // parts of a job's map
	maxRecords = 1000 // of one job; a job with more has no map
)

type job struct {
	api.Job
	Results int             `json:"results"`         // Found holds only the first of them
	Team    []api.JobWorker `json:"team,omitempty"`  // of a running job
	Slots   []slot          `json:"slots,omitempty"` // of a running job
}

// slot is one of the equal parts of a job's range. It shows what a worker reports about any of its cells; a lease takes precedence.
type slot struct {
	State  string `json:"state,omitempty"` // leased, reported or ""
	Worker string `json:"worker,omitempty"`
}

// readJobs returns up to limit jobs: the running ones, and then the others, newest first.
func readJobs(ctx context.Context, c *api.Client, limit int) (jobs []job, total int, err error) {
	all, err := c.Jobs(ctx)
	if err != nil {
		return nil, 0, err
	}
	var running, ended []job
	for _, j := range slices.Backward(all) {
		results := len(j.Found)
		j.Found = j.Found[:min(results, maxResults)]
		switch {
		case j.Ended():
			ended = append(ended, job{Job: j, Results: results})
		case len(running) >= fewJobs:
			running = append(running, job{Job: j, Results: results})
		default:
			detailed := job{Job: j, Results: results}
			detailed.Team, _ = c.Workers(ctx, j.ID)
			if e := j.Exec; e != nil && (e.Items > 0 || e.Retries > 0) { // the records are large, or do not show all done cells
				detailed.Slots = slotsOfMap(j.Map)
			} else if page, err := c.ListFirst(ctx, api.ListOptions{Prefix: nonce.Prefix + j.ID + "/"}, maxRecords); err == nil && page.NextCursor == nil {
				detailed.Slots = slotsOf(uint64(j.Cells), page.Items)
			}
			running = append(running, detailed)
		}
	}
	return append(running, ended...)[:min(len(all), limit)], len(all), nil
}

// slotsOf returns the map of a job with the given number of cells. It ignores malformed records.
func slotsOf(cells uint64, values []api.Value) []slot {
	cells = min(cells, nonce.MaxCells)
	n := min(cells, maxSlots)
	slots := make([]slot, n)
	for _, v := range values {
		s := slot{"reported", v.Owner}
		runs, leased := records.Cells(v.Key, v.Value)
		if leased {
			s.State = "leased"
		}
		for run := range runs {
			if run.Start >= cells {
				break
			}
			for i := run.Start * n / cells; i <= (min(run.End, cells)-1)*n/cells; i++ {
				if slots[i].State != "leased" {
					slots[i] = s
				}
			}
		}
	}
	return slots
}

// slotsOfMap returns the map of a job without its workers.
func slotsOfMap(parts string) []slot {
	slots := make([]slot, len(parts))
	for i, part := range parts {
		switch part {
		case nonce.MapLeased:
			slots[i].State = "leased"
		case nonce.MapDone, nonce.MapPartly, nonce.MapFound:
			slots[i].State = "reported"
		}
	}
	return slots
}
