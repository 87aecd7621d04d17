package fleet

import (
	"errors"
	"fmt"
	"slices"
)

// Job is a job whose outcome is known in advance. Its step is not settled before it has ended, unless its submitter has an incident.
type Job struct {
	Request
	ID   string
	Want Outcome
}

// Outcome is the state of a job and its sorted results.
type Outcome struct {
	State   string
	Results []uint64
}

// JobRun is a run of a job's program on a worker.
type JobRun struct {
	Step int
	Node string
	Job  string
}

// JobRead is one node's list of jobs at the end of a step.
type JobRead struct {
	Step int
	Node string
	Jobs map[string]Outcome // by ID
}

// CheckJobs verifies that every job has ended with its results.
func (h *History) CheckJobs(r JobRead) error {
	var errs []error
	for _, j := range h.Jobs {
		got, listed := r.Jobs[j.ID]
		switch {
		case !h.binding(j.Request):
		case !listed:
			errs = append(errs, fmt.Errorf("%s lacks job %s, which %s submitted in step %d", r.Node, j.ID, j.Node, j.Step))
		case got.State != j.Want.State || !slices.Equal(got.Results, j.Want.Results):
			errs = append(errs, fmt.Errorf("%s shows job %s, which %s submitted in step %d, as %v, want %v",
				r.Node, j.ID, j.Node, j.Step, got, j.Want))
		}
	}
	return errors.Join(errs...)
}

// CheckJobRuns verifies that no job ran again after it had ended.
func (h *History) CheckJobRuns() error {
	var errs []error
	for _, j := range h.Jobs {
		for _, r := range h.JobRuns {
			if r.Job == j.ID && r.Step > j.Step && h.binding(j.Request) {
				errs = append(errs, fmt.Errorf("job %s of %s ended in step %d, and ran again on %s in step %d", j.ID, j.Node, j.Step, r.Node, r.Step))
			}
		}
	}
	return errors.Join(errs...)
}
