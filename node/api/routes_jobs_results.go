package api

// This file holds the routes that list the results of a job and retry its failed cells.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// maxResultPage is the size of the texts after which a page of results ends.
const maxResultPage = 1 << 20

// States of a JobResult.
const (
	ResultDone    = "done"
	ResultFailed  = "failed"
	ResultPending = "pending" // the item has not run yet or has attempts left, or an ended job did not reach the range
)

// JobResult is one item of a job with a list, or one result, failed cell or unreached part of a job with a range.
type JobResult struct {
	Range  Range  `json:"range" doc:"the item's index from 0, the result's nonce, or the nonces of the failed cell or unreached part"`
	Line   int    `json:"line,omitempty" doc:"the item's line in the input, from 1; absent in a job with a range"`
	Item   string `json:"item" doc:"the text of that line"`
	State  string `json:"state" enum:"done,failed,pending"`
	Output string `json:"output" doc:"what the program printed for the item, or the result's JSON value or hash; empty if that is not UTF-8"`
	Binary []byte `json:"output_base64,omitempty" doc:"the output, if it is not UTF-8"`
	Worker string `json:"worker" doc:"peer ID of the worker that reported the output or the error, if any"`

	DurationSeconds float64 `json:"duration_seconds,omitempty" doc:"how long that run took; absent if it is unknown"`

	Error      string `json:"error,omitempty" doc:"why the latest run failed; absent once the item is done"`
	ExitStatus int    `json:"exit_status,omitempty" doc:"of that run, as a shell reports it; absent if the run failed in another way"`
	Stderr     string `json:"stderr,omitempty" doc:"up to the last KiB of that run's standard error"`
	Stdout     string `json:"stdout,omitempty" doc:"what that run printed for an item; bytes that are not UTF-8 are replaced"`
	StdoutCut  bool   `json:"stdout_cut,omitempty" doc:"stdout is only the beginning of what it printed"`
}

func (s *Server) registerResults(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/jobs/{id}/results", "job-results",
		"List the outputs and failures of a job in the order of its input"), s.jobResults)
	route(api, operation(api, http.MethodPost, "/v1/jobs/{id}/retry", "job-retry",
		"Continue a failed or cancelled job that this node submitted"), s.retryJob)
}

type resultsInput struct {
	TopicParam
	ID     string `path:"id" maxLength:"128" doc:"job ID, job name or unique ID prefix"`
	Limit  int    `query:"limit" minimum:"1" maximum:"10000" default:"10000" doc:"maximum number of results per page; a page also ends after 1 MiB"`
	Cursor string `query:"cursor" maxLength:"20" doc:"next_cursor of the previous page"`
}

func (s *Server) jobResults(ctx context.Context, in *resultsInput) (*output[Page[JobResult]], error) {
	from, err := strconv.ParseUint(in.Cursor, 10, 64)
	if err != nil && in.Cursor != "" {
		return nil, invalid("query.cursor", in.Cursor, "is not the next_cursor of a page")
	}
	pool, job, err := s.findInPool(ctx, &jobInput{TopicParam: in.TopicParam, ID: in.ID})
	if err != nil {
		return nil, err
	}
	outputs, err := pool.Outputs(ctx, job.ID, from, in.Limit+2)
	if errors.Is(err, worker.ErrOutputsGone) {
		return nil, problem(node.CodeUnknownJob, fmt.Sprintf("job %s was deleted, and this node no longer has its outputs", clip(in.ID)), "submit it again")
	}
	if err != nil {
		return nil, s.failJob(err, in.ID)
	}
	page, size, workers := Page[JobResult]{Items: []JobResult{}}, 0, map[nonce.ID]string{}
	for i, o := range outputs {
		// A result can be the first nonce of an unsearched range, and the cursor cannot point between the two.
		if full := i >= in.Limit || size >= maxResultPage; full && o.Range.Start != outputs[i-1].Range.Start {
			next := strconv.FormatUint(o.Range.Start, 10)
			page.NextCursor = &next
			break
		}
		if workers[o.Worker] == "" {
			workers[o.Worker] = ownerText(o.Worker)
		}
		page.Items = append(page.Items, jobResultOf(o, workers[o.Worker], job.Exec.HasList()))
		size += len(o.Item) + len(o.Value) + len(o.Failure.Stderr) + len(o.Failure.Stdout)
	}
	return &output[Page[JobResult]]{page}, nil
}

func jobResultOf(o nonce.Output, by string, isItem bool) JobResult {
	r := JobResult{
		Range: rangeOf(o.Range), Item: o.Item, State: o.State.String(), Output: o.Value, Worker: by,
		Error: o.Failure.Cause, ExitStatus: o.Failure.ExitStatus, Stderr: o.Failure.Stderr,
		Stdout: strings.ToValidUTF8(o.Failure.Stdout, "\uFFFD"), StdoutCut: o.Failure.StdoutCut,
		DurationSeconds: o.Took.Seconds(),
	}
	if isItem {
		r.Line = int(o.Range.End)
	}
	if o.State == nonce.Running {
		r.State = ResultPending
	}
	if !utf8.ValidString(o.Value) {
		r.Output, r.Binary = "", []byte(o.Value)
	}
	return r
}

func (s *Server) retryJob(ctx context.Context, in *jobInput) (*output[Job], error) {
	pool, job, err := s.findInPool(ctx, in)
	if err != nil {
		return nil, err
	}
	refuse := func(detail, hint string) (*output[Job], error) {
		return nil, problem(node.CodeNotAllowed, "job "+clip(in.ID)+" "+detail, hint)
	}
	switch err := pool.Retry(ctx, job.ID); {
	case errors.Is(err, worker.ErrRunning):
		return refuse("is still running", "retry it once it has failed: p2pnode work watch "+job.ID.String())
	case errors.Is(err, worker.ErrNotSubmitter):
		step := "each range that this lists with --range"
		if job.Exec.HasList() {
			step = "the items that this lists with --input"
		}
		return refuse("can be retried only by its submitter, "+ownerText(job.Submitter),
			"if that node has gone, submit "+step+": p2pnode work results --failed "+job.ID.String())
	case errors.Is(err, worker.ErrNotRetryable):
		return refuse("cannot be retried, because it was deleted or is a search that has failed", "submit it again")
	case err != nil:
		return nil, s.failJob(err, in.ID)
	}
	return s.job(ctx, &jobInput{TopicParam: in.TopicParam, ID: job.ID.String()})
}
