package api

import (
	"cmp"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// KindExec is the kind of the jobs that run a program for each cell.
const KindExec = "exec"

// maxPayloadText allows for the longest payload in hex with white space.
const maxPayloadText = 64 << 10

// JobExec is the part of a Job that only the kind exec has.
type JobExec struct {
	Program  string `json:"program"`
	Verify   int    `json:"verify"`   // workers that must report the same results for a cell
	Ready    int    `json:"ready"`    // live workers that have the program and accept the job; 0 once the job has ended
	Disputed int    `json:"disputed"` // cells for which workers have reported different results
	Error    string `json:"error"`    // why a run failed, preferably that of a failed cell; "" if none has
	ErrorBy  string `json:"error_by"` // the worker that reported Error

	ExitStatus     int     `json:"exit_status,omitempty"` // of the run that Error describes; absent if it failed in another way
	Stderr         string  `json:"stderr,omitempty"`      // up to the last KiB of that run's standard error
	Items          int     `json:"items,omitempty"`       // in the list; absent if the job has a range
	Attempts       int     `json:"attempts"`              // failed runs after which a cell is given up
	BackoffSeconds float64 `json:"backoff_seconds"`       // the pause after a cell's first failed run
	Failed         int     `json:"failed"`                // cells that were given up
	Retrying       int     `json:"retrying"`              // cells that have a failed run and attempts left
	Retries        Uint64  `json:"retries"`               // how often the job has been retried
	Room           int     `json:"room,omitempty"`        // bytes that the results and failure reports may take

	Outvoted []string `json:"outvoted,omitempty" doc:"peer IDs of up to 64 workers whose report of a disputed cell did not count"`
	Split    bool     `json:"split,omitempty" doc:"groups of workers confirmed their own results and contradicted each other, so the results are a mixture"`
	Running  []JobRun `json:"running,omitempty" doc:"the runs under way, as their workers last reported them"`
}

// JobRun is a run of a program that is under way.
type JobRun struct {
	Range  Range  `json:"range" doc:"the item's index from 0, or the nonces of the cell"`
	Line   int    `json:"line,omitempty" doc:"the item's line in the input, from 1; absent in a job with a range"`
	Item   string `json:"item,omitempty" doc:"up to 256 bytes of that line"`
	Worker string `json:"worker" doc:"peer ID"`
}

// maxRunItem is the size of JobRun.Item, which is repeated in every report of progress.
const maxRunItem = 256

// payloadOf returns the payload of the job that spec defines.
func payloadOf(spec *JobSpec) ([]byte, error) {
	if len(spec.Payload) > maxPayloadText {
		return nil, problem(node.CodeValueTooLarge, "the payload is larger than 64 KiB", "store the data elsewhere and pass its location")
	}
	if spec.Kind != KindExec {
		if spec.Program != "" || spec.Verify != 0 || spec.Input != "" || spec.Attempts != 0 || spec.BackoffSeconds != 0 {
			return nil, problem(node.CodeBadJob, "input, attempts, backoff_seconds, program and verify apply only to the kind exec", "")
		}
		payload, err := nonce.ParsePayload(spec.Payload)
		if err != nil && spec.Kind != (sha256d.Kind{}).Name() {
			return nil, problem(node.CodeBadJob, err.Error(), "give the payload in hex")
		}
		if err != nil {
			return nil, problem(node.CodeBadHeader, err.Error(), "a block header is 76 or 80 bytes in hex")
		}
		return payload, nil
	}
	p := nonce.Program{Name: spec.Program, Verify: cmp.Or(spec.Verify, 1), Input: spec.Payload}
	p.Attempts, p.Backoff = spec.Attempts, time.Duration(spec.BackoffSeconds*float64(time.Second))
	if err := nonce.CheckProgramName(p.Name); err != nil {
		return nil, problem(node.CodeBadJob, err.Error(), "give the name of a [[work.program]] in the workers' config.toml; a job cannot carry a command")
	}
	if err := p.Validate(); err != nil {
		return nil, problem(node.CodeBadJob, err.Error(), "")
	}
	return p.Payload(), nil
}

// execOf returns nil for a job of another kind.
func execOf(job nonce.Progress) *JobExec {
	p := job.Exec
	if p.Name == "" {
		return nil
	}
	e := &JobExec{
		Program: p.Name, Verify: p.Verify, Ready: p.Ready, Disputed: p.Disputed, Error: p.Error, ErrorBy: ownerText(p.ErrorBy),
		ExitStatus: p.ExitStatus, Stderr: p.Stderr, Attempts: p.AttemptLimit(), BackoffSeconds: p.Pause(1).Seconds(),
		Failed: int(p.FailedCells), Retrying: int(p.Retrying), Retries: Uint64(p.Round), Room: p.Room, Split: p.Split,
	}
	for _, w := range job.Outvoted {
		e.Outvoted = append(e.Outvoted, ownerText(w))
	}
	for _, o := range job.Running {
		run := JobRun{Range: rangeOf(o.Range), Item: input.Clip(o.Item, maxRunItem), Worker: ownerText(o.Worker)}
		if p.HasList() {
			run.Line = int(o.Range.End)
		}
		e.Running = append(e.Running, run)
	}
	if p.HasList() {
		e.Items = int(job.Cells)
	}
	return e
}

// itemsOf returns the items of a JobSpec.Input, which may come from a file with a byte order mark and CRLF line ends.
func itemsOf(text string) []string {
	return nonce.SplitList(strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n"))
}
