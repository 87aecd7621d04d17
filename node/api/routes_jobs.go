package api

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

const (
	jobInterval = 500 * time.Millisecond    // between two events of a job's stream, at least
	minPrefix   = 4                         // digits of a job id's prefix
	maxJobBody  = 6*nonce.MaxList + 128<<10 // the longest list with every character escaped, the longest payload, and the rest
)

func (s *Server) registerJobs(api huma.API) {
	submit := operation(api, http.MethodPost, "/v1/jobs", "job-submit", "Submit a job")
	submit.DefaultStatus = http.StatusAccepted
	submit.MaxBodyBytes = maxJobBody
	route(api, submit, s.submitJob)
	route(api, operation(api, http.MethodGet, "/v1/jobs", "jobs", "List the jobs, oldest first"), s.jobs)
	route(api, operation(api, http.MethodGet, "/v1/jobs/{id}", "job", "Get one job"), s.job)
	route(api, operation(api, http.MethodPost, "/v1/jobs/{id}/cancel", "job-cancel", "Cancel a job that this node submitted"), s.cancelJob)
	route(api, operation(api, http.MethodDelete, "/v1/jobs/{id}", "job-remove", "Remove a finished job that this node submitted"), s.removeJob)
	registerStream(api, operation(api, http.MethodGet, "/v1/jobs/{id}/events", "job-watch",
		"Stream a job's progress, at most twice per second, until the job ends"), map[string]any{eventJob: Job{}}, s.watchJob)
	s.registerWorkers(api)
	s.registerMining(api)
	s.registerResults(api)
}

// work returns the worker pool of a topic and the topic's resolved name.
func (s *Server) work(topic string) (*worker.Pool, string, error) {
	work, err := s.node.Work(topic)
	if err != nil {
		return nil, "", s.fail(err, "")
	}
	if topic == "" {
		if topics := s.node.Info().Topics; len(topics) > 0 {
			topic = topics[0]
		}
	}
	return work, topic, nil
}

type submitInput struct {
	TopicParam
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"128" doc:"a repeated request with the same key returns the same job; the node remembers the last 256 keys until it stops"`
	Body           JobSpec
}

type submitOutput struct {
	Location string `header:"Location"`
	Body     Job
}

func (s *Server) submitJob(ctx context.Context, in *submitInput) (*submitOutput, error) {
	def, err := definition(&in.Body)
	if err != nil {
		return nil, err
	}
	work, topic, err := s.work(in.Topic)
	if err != nil {
		return nil, err
	}
	in.Body.Input = fmt.Sprintf("%x", sha256.Sum256([]byte(in.Body.Input))) // only the hash is remembered
	id, err := s.submitted.do(in.IdempotencyKey, submission{topic, in.Body}, func() (nonce.JobID, error) {
		return work.Submit(ctx, def)
	})
	if err != nil {
		return nil, s.failJob(err, in.Body.Name)
	}
	p, err := work.Job(ctx, id)
	if err != nil {
		return nil, s.failJob(err, id.String())
	}
	return &submitOutput{Location: "/v1/jobs/" + id.String(), Body: jobOf(p, topic)}, nil
}

// definition converts a JobSpec to a job. Checks that depend on the job's kind happen on submission.
func definition(spec *JobSpec) (nonce.Job, error) {
	if lines := strings.Count(spec.Input, "\n"); lines > nonce.MaxItems { // before a string is allocated for each
		return nonce.Job{}, problem(node.CodeBadJob,
			fmt.Sprintf("the list has %d items, at most %d: split it into several jobs", lines, nonce.MaxItems), "")
	}
	job := nonce.Job{
		Kind:  spec.Kind,
		Range: nonce.Range{Start: uint64(spec.Range.Start), End: uint64(spec.Range.End)},
		Cell:  uint64(spec.Chunk),
		Name:  spec.Name,

		Priority:   spec.Priority,
		Items:      itemsOf(spec.Input),
		RepeatSlow: spec.RepeatSlow,
	}
	if err := job.Range.Validate(); err != nil && job.Items == nil {
		return job, problem(node.CodeBadRange, err.Error(), "a job needs a range whose start is less than its end or, for the kind exec, an input")
	}
	var err error
	if job.Payload, err = payloadOf(spec); err != nil {
		return job, err
	}
	if spec.Kind == (sha256d.Kind{}).Name() {
		if _, err = sha256d.NewHeader(job.Payload); err != nil {
			return job, problem(node.CodeBadHeader, err.Error(), "")
		}
	}
	if spec.Target != "" {
		if job.Target, err = nonce.ParseTarget(spec.Target); err != nil {
			return job, problem(node.CodeBadTarget, err.Error(), "omit the target to use the one in the header")
		}
	}
	if spec.Stop != "" {
		if job.Stop, err = nonce.ParseStop(spec.Stop); err != nil {
			return job, problem(node.CodeBadJob, err.Error(), "")
		}
	}
	return job, nil
}

// submission is the part of a submit request that determines the job.
type submission struct {
	topic string
	spec  JobSpec
}

// maxSubmissions is how many Idempotency-Keys are remembered.
const maxSubmissions = 256

// submissions maps Idempotency-Keys to the jobs that were submitted with them. The zero value is ready to use.
type submissions struct {
	mu   sync.Mutex
	keys []string // oldest first
	jobs map[string]submittedJob
}

type submittedJob struct {
	what submission
	id   nonce.JobID
}

// do calls submit, or returns the job that was already submitted with key. Requests with a key are serialized, so that
// concurrent duplicates create only one job.
func (s *submissions) do(key string, what submission, submit func() (nonce.JobID, error)) (nonce.JobID, error) {
	if key == "" {
		return submit()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if before, ok := s.jobs[key]; ok {
		if before.what != what {
			return nonce.JobID{}, invalid("header.Idempotency-Key", key, "was used for another request")
		}
		return before.id, nil
	}
	id, err := submit()
	if err != nil {
		return nonce.JobID{}, err
	}
	if s.jobs == nil {
		s.jobs = make(map[string]submittedJob)
	}
	if len(s.keys) == maxSubmissions {
		delete(s.jobs, s.keys[0])
		s.keys = s.keys[1:]
	}
	s.keys = append(s.keys, key)
	s.jobs[key] = submittedJob{what, id}
	return id, nil
}

func (s *Server) jobs(ctx context.Context, in *TopicParam) (*output[Page[Job]], error) {
	work, topic, err := s.work(in.Topic)
	if err != nil {
		return nil, err
	}
	all, err := work.Jobs(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[Page[Job]]{Page[Job]{Items: list(all, func(p nonce.Progress) Job { return jobOf(p, topic) })}}, nil
}

type jobInput struct {
	TopicParam
	ID string `path:"id" maxLength:"128" doc:"job ID, job name or unique ID prefix"`
}

// find looks up the job that a request names.
func (s *Server) find(ctx context.Context, in *jobInput) (*worker.Pool, string, nonce.Progress, error) {
	none := nonce.Progress{}
	work, topic, err := s.work(in.Topic)
	if err != nil {
		return nil, "", none, err
	}
	if id, err := nonce.ParseJobID(in.ID); err == nil {
		p, err := work.Job(ctx, id)
		if err != nil {
			return nil, "", none, s.failJob(err, in.ID)
		}
		return work, topic, p, nil
	}
	all, err := work.Jobs(ctx)
	if err != nil {
		return nil, "", none, s.fail(err, "")
	}
	matches := choose(all, func(p nonce.Progress) bool { return p.Name == in.ID })
	if len(matches) == 0 && len(in.ID) >= minPrefix {
		matches = choose(all, func(p nonce.Progress) bool { return strings.HasPrefix(p.ID.String(), in.ID) })
	}
	switch len(matches) {
	case 1:
		return work, topic, matches[0], nil
	case 0:
		return nil, "", none, unknownJob(in.ID)
	}
	return nil, "", none, problem(node.CodeUnknownJob,
		fmt.Sprintf("%d jobs have the name or ID prefix %q", len(matches), clip(in.ID)), "use a longer ID prefix: p2pnode work ls")
}

func (s *Server) job(ctx context.Context, in *jobInput) (*output[Job], error) {
	_, topic, p, err := s.find(ctx, in)
	if err != nil {
		return nil, err
	}
	return &output[Job]{jobOf(p, topic)}, nil
}

func (s *Server) cancelJob(ctx context.Context, in *jobInput) (*output[Job], error) {
	work, topic, p, err := s.find(ctx, in)
	if err != nil {
		return nil, err
	}
	switch err := work.Cancel(ctx, p.ID); {
	case errors.Is(err, worker.ErrNoRoom):
		return nil, problem(node.CodeQuotaExceeded,
			fmt.Sprintf("the results of job %s do not fit into this node's quota, so other nodes go on with it", clip(in.ID)),
			"delete keys, and the job stops within a minute; or stop it without its results: p2pnode work rm "+p.ID.String())
	case err != nil && !errors.Is(err, worker.ErrOver): // cancelling a finished job is not an error
		return nil, s.failJob(err, in.ID)
	}
	if p, err = work.Job(ctx, p.ID); err != nil {
		return nil, s.failJob(err, in.ID)
	}
	return &output[Job]{jobOf(p, topic)}, nil
}

func (s *Server) removeJob(ctx context.Context, in *jobInput) (*output[Job], error) {
	pool, topic, p, err := s.find(ctx, in)
	if err != nil {
		return nil, err
	}
	if err := pool.Remove(ctx, p.ID); err != nil {
		return nil, s.failJob(err, in.ID)
	}
	return &output[Job]{jobOf(p, topic)}, nil
}

// A job that was just submitted on another node may not have arrived yet. A watch waits for it for jobComes, polling
// every jobLook.
const (
	jobComes = 2 * time.Second
	jobLook  = 50 * time.Millisecond
)

// awaitJob calls find until it has found its job, for up to jobComes. It returns the last error of find.
func awaitJob(ctx context.Context, find func() error) error {
	for end := time.Now().Add(jobComes); ; {
		err := find()
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != node.CodeUnknownJob || time.Now().After(end) {
			return err
		}
		select {
		case <-time.After(jobLook):
		case <-ctx.Done():
			return err
		}
	}
}

func (s *Server) watchJob(ctx context.Context, in *jobInput) (func(huma.Context), error) {
	var work *worker.Pool
	var topic string
	var p nonce.Progress
	err := awaitJob(ctx, func() (err error) {
		work, topic, p, err = s.find(ctx, in)
		return err
	})
	if err != nil {
		return nil, err
	}
	return func(hc huma.Context) {
		s.relayJob(hc, topic, func(ctx context.Context) iter.Seq2[nonce.Progress, error] { return work.Watch(ctx, p.ID) })
	}, nil
}

// relayJob answers with the progress of a job, at most once per jobInterval.
func (s *Server) relayJob(hc huma.Context, topic string, progress func(context.Context) iter.Seq2[nonce.Progress, error]) {
	paced := func(ctx context.Context) iter.Seq2[nonce.Progress, error] { return atMost(ctx, jobInterval, progress) }
	relay(s, hc, paced, func(out *sender, p nonce.Progress) (bool, error) {
		j := jobOf(p, topic)
		return j.Ended(), out.sendLatest(eventJob, j)
	})
}

// runningJobs returns the running jobs of the given topics. It skips topics that do not support jobs.
func (s *Server) runningJobs(ctx context.Context, topics []string) []JobSummary {
	running := []JobSummary{}
	for _, topic := range topics {
		work, err := s.node.Work(topic)
		if err != nil {
			continue
		}
		all, err := work.Jobs(ctx)
		if err != nil {
			s.cfg.Logger.Debug("api: jobs for status", "topic", topic, "error", err)
			continue
		}
		for _, p := range all {
			if !p.State.Over() {
				running = append(running, jobOf(p, topic).JobSummary)
			}
		}
	}
	return running
}

func jobOf(p nonce.Progress, topic string) Job {
	j := Job{
		ID: p.ID.String(), Name: p.Name, Topic: topic, State: p.State.String(),
		Done: Uint64(p.Done), Total: Uint64(p.Total), Rate: finite(p.Rate), Waiting: waitingOf(p),
		Submitter: ownerText(p.Submitter), Submitted: stamp(p.Submitted), Kind: p.Kind, Range: rangeOf(p.Range),
		Target: p.Target.String(), Stop: p.Stop.String(), Chunk: Uint64(p.Cell), Cells: Uint64(p.Cells),
		Leased: Uint64(p.Leased), Duplicates: Uint64(p.Duplicates), Workers: p.Workers, Failed: list(p.Failed, rangeOf),
		Priority: p.Priority, Proof: string(p.Proof), Unconfirmed: Uint64(p.Unconfirmed), Map: p.Map,
		Found: list(p.Found, foundOf), Exec: execOf(p), LeftCells: Uint64(p.LeftCells),
	}
	if len(p.Left) > 0 {
		j.Left = list(p.Left, rangeOf)
	}
	if len(p.WaitsFor) > 0 {
		j.WaitsFor = list(p.WaitsFor, ownerText)
	}
	if p.Keeper != (nonce.ID{}) {
		j.Keeper = ownerText(p.Keeper)
	}
	if rate := finite(p.NetworkRate); rate > 0 {
		eta := float64(p.Total-p.Done) / rate
		j.NetworkRate, j.ETASeconds = &rate, &eta
	}
	return j
}

func foundOf(r nonce.Result) Found {
	f := Found{Nonce: Uint64(r.Nonce), Worker: ownerText(r.Worker), Value: r.Value}
	if r.Value == "" {
		f.Hash = r.Hash.String()
	}
	return f
}

func rangeOf(r nonce.Range) Range { return Range{Start: Uint64(r.Start), End: Uint64(r.End)} }

// ownerText returns the peer ID of a worker or submitter, or "" for the zero ID.
func ownerText(id nonce.ID) string {
	if id == (nonce.ID{}) {
		return ""
	}
	return text(replica.PeerOf(gossipstate.ID(id)))
}

// failJob converts an error of a job operation to an API error. job is the name or ID that the request used.
func (s *Server) failJob(err error, job string) *Error {
	var wrong *worker.JobError
	switch {
	case errors.As(err, &wrong):
		return problem(node.CodeBadJob, wrong.Error(), "")
	case errors.Is(err, worker.ErrNotFound):
		return unknownJob(job)
	case errors.Is(err, worker.ErrNotSubmitter):
		return problem(node.CodeNotAllowed, fmt.Sprintf("job %s belongs to another node: only its submitter can cancel or remove it, "+
			"or the keeper that 'work show' names once the submitter has gone", clip(job)),
			"to keep this node from working on it: p2pnode work refuse "+clip(job))
	case errors.Is(err, worker.ErrRunning):
		return problem(node.CodeNotAllowed, fmt.Sprintf("job %s is still running", clip(job)), "cancel it first")
	case errors.Is(err, worker.ErrNoRoom):
		return problem(node.CodeQuotaExceeded, err.Error(), "split it into smaller jobs, or delete keys that are no longer needed")
	case errors.Is(err, worker.ErrTooManyJobs):
		return problem(node.CodeQuotaExceeded, worker.ErrTooManyJobs.Error(), "p2pnode work ls")
	case errors.Is(err, worker.ErrAttached):
		return problem(node.CodeNotAllowed, fmt.Sprintf("job %s belongs to a miner", clip(job)), "stop 'p2pnode work mine' instead")
	case errors.Is(err, worker.ErrOtherClient):
		return problem(node.CodeAlreadyMining, "another miner is using this node and topic", "stop it, or use another node; if it has just died, wait 5 s")
	case errors.Is(err, worker.ErrStopped):
		return problem(node.CodeStopped, "the node is stopping or not running", "")
	}
	return s.fail(err, "")
}

func unknownJob(job string) *Error {
	return problem(node.CodeUnknownJob, fmt.Sprintf("no job %q", clip(job)), "p2pnode work ls")
}
