package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

func (a *app) workCommand() *cobra.Command {
	c := parent("work", "Distribute nonce searches and program runs across the network",
		a.workSubmitCommand(), a.workLsCommand(), a.workShowCommand(), a.workWatchCommand(), a.workCancelCommand())
	c.AddCommand(a.workRmCommand(), a.workWorkersCommand(), a.workPauseCommand(), a.workRefuseCommand(), a.workResumeCommand())
	c.AddCommand(a.workMineCommand())
	c.AddCommand(a.workResultsCommand(), a.workRetryCommand())
	a.topicFlag(c.PersistentFlags())
	return c
}

// progressLine is the --json form of a job's progress.
type progressLine struct {
	Type    string        `json:"type"` // progress
	Job     string        `json:"job"`
	Done    api.Uint64    `json:"done"`
	Total   api.Uint64    `json:"total"`
	Leased  api.Uint64    `json:"leased"`
	Rate    float64       `json:"rate"` // nonces/s of all workers
	ETA     *float64      `json:"eta_seconds"`
	Workers activeWorkers `json:"workers"`
}

type activeWorkers struct {
	Active int `json:"active"`
}

// resultLine is the --json form of a job's result.
type resultLine struct {
	Type  string       `json:"type"` // result
	Job   string       `json:"job"`
	State string       `json:"state"`
	Found []foundLine  `json:"found"`
	Done  api.Uint64   `json:"done"`
	Total api.Uint64   `json:"total"`
	Exec  *api.JobExec `json:"exec,omitempty"`
}

type foundLine struct {
	Nonce api.Uint64      `json:"nonce"`
	Hash  string          `json:"hash,omitempty"`
	Value json.RawMessage `json:"value,omitempty"` // of an exec job
}

// awaitJob is follow for --wait, which outlasts a restart of the node.
func (a *app) awaitJob(ctx context.Context, id string) error {
	a.reconnect = true
	return a.watching(ctx, func(ctx context.Context, c *api.Client) error { return a.follow(ctx, c, id) })
}

// follow shows a job's progress until it ends, and then its result. The returned error reflects the job's outcome.
func (a *app) follow(ctx context.Context, c *api.Client, id string) error {
	p := progress{app: a}
	var job api.Job
	var cause string // the reason for waiting that was shown last
	for j, err := range c.WatchJob(ctx, id) {
		if err != nil {
			p.clear()
			return jobTimeout(err)
		}
		if e := j.Exec; e != nil && e.Error != "" && !j.Ended() && (job.Exec == nil || job.Exec.Error == "") {
			p.clear()
			a.note("a run has failed: %s", runError(e))
		}
		if w := j.Waiting; w != nil && w.Cause != cause {
			cause = w.Cause
			p.clear()
			a.noteWaiting(ctx, w, &names{node: c})
		}
		if job = j; !j.Ended() {
			if err := p.show(j, time.Now()); err != nil {
				return err
			}
		}
	}
	p.clear()
	if !job.Ended() {
		a.note("the job is still running; to resume watching, run: %s", a.next("work", "watch", id))
		return jobTimeout(ctx.Err())
	}
	if hasList(job) {
		if err := a.printResults(ctx, c, job, resultOptions{}); err != nil {
			return err
		}
	}
	a.warnOfDisputes(ctx, job, &names{node: c})
	return a.finish(job)
}

// jobTimeout explains an expired time limit of waiting for a job, and returns other errors unchanged.
func jobTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return node.NewError(node.CodeTimeout, err, "the job did not end within --timeout", "")
	}
	return err
}

// finish prints a job's result.
func (a *app) finish(j api.Job) error {
	if a.json {
		line := resultLine{Type: "result", Job: j.ID, State: j.State, Found: []foundLine{}, Done: j.Done, Total: j.Total, Exec: j.Exec}
		for _, f := range j.Found {
			line.Found = append(line.Found, foundLine{f.Nonce, f.Hash, json.RawMessage(f.Value)})
		}
		if err := a.writeJSON(line); err != nil {
			return err
		}
	} else if j.State != api.JobUnknown {
		a.showEnd(j)
	}
	return a.endError(j)
}

// endError returns the error that stands for how a job ended, or nil if it is done.
func (a *app) endError(j api.Job) error {
	switch j.State {
	case api.JobUnknown:
		return node.NewError(node.CodeBadJob, nil, lacksKind(j), "ask a node that has the kind, such as the submitter")
	case api.JobCanceled:
		return node.NewError(node.CodeJobCanceled, nil, "job "+j.ID+" was cancelled with "+leftOf(j)+" left",
			"to continue it, run 'work retry' on the submitter; to list what is left: "+a.next("work", "results", j.ID, "--failed"))
	case api.JobFailed:
		hint := "see " + a.next("work", "show", j.ID)
		if j.Exec != nil {
			hint += "; once the cause is fixed, run 'work retry' on the submitter"
		}
		return node.NewError(node.CodeJobFailed, nil, "job "+j.ID+" failed: "+failureOf(j), hint)
	case api.JobExhausted:
		if j.Exec != nil {
			return node.NewError(node.CodeNothingFound, nil, fmt.Sprintf("the program reported no result from %s to %s", j.Range.Start, j.Range.End), "")
		}
		return node.NewError(node.CodeNothingFound, nil, fmt.Sprintf("none of the %s nonces from %s to %s meets the target", group(uint64(j.Total)), j.Range.Start, j.Range.End), "")
	}
	return nil
}

func lacksKind(j api.Job) string {
	return fmt.Sprintf("this node lacks the kind %q, so it can verify neither results nor progress", j.Kind)
}

// showEnd prints a job's result as text.
func (a *app) showEnd(j api.Job) {
	if hasList(j) {
		a.note("%s %s: completed %s of %s", cell(firstOf(j.Name, j.ID), 40), j.State, group(uint64(j.Done)), count(j.Exec.Items, "item"))
		return
	}
	for _, f := range j.Found {
		a.printf("%s\n", resultText(f))
	}
	a.note("%s %s: searched %s of %s nonces", cell(firstOf(j.Name, j.ID), 40), j.State, group(uint64(j.Done)), group(uint64(j.Total)))
	if j.Proof == string(nonce.ProofWaived) {
		a.note("%s", proofText(j.Proof))
	}
}
