package api

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"strconv"
)

// JobResults yields the results of a job in the order of its input, and ends after an error. While the job runs, later results may
// reflect a later moment than earlier ones.
func (c *Client) JobResults(ctx context.Context, job string) iter.Seq2[JobResult, error] {
	return func(yield func(JobResult, error) bool) {
		for query := c.params(); ; {
			page, err := get[Page[JobResult]](ctx, c, "/v1/jobs/"+url.PathEscape(job)+"/results", query)
			if err != nil {
				yield(JobResult{}, err)
				return
			}
			for _, r := range page.Items {
				if !yield(r, nil) {
					return
				}
			}
			if page.NextCursor == nil {
				return
			}
			query.Set("cursor", *page.NextCursor)
		}
	}
}

// RetryJob continues a cancelled job or a failed exec job that the node submitted, and returns the job. It does nothing for a job that is
// done or exhausted. For a job that is running or another node's, the error is an *Error with the code not-allowed.
func (c *Client) RetryJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "retry")
}

// Mine sets the headers that the workers search. They stop unless it is called again within 5 s. If another miner uses the node and
// topic, the error is an *Error with the code already-mining.
func (c *Client) Mine(ctx context.Context, spec MiningSpec) (Miner, error) {
	return callJSON[Miner](ctx, c, http.MethodPut, "/v1/mining", c.params(), spec)
}

// Miners returns the node's own mining, and then that of the other nodes that are mining. With wait, the node answers when
// one of its own jobs has ended, or after a second.
func (c *Client) Miners(ctx context.Context, wait bool) ([]Miner, error) {
	query := c.params()
	if wait {
		query.Set("wait", "true")
	}
	page, err := get[Page[Miner]](ctx, c, "/v1/mining", query)
	return page.Items, err
}

// Workers returns the live workers of the topic and the others that have reported cells, with their parts in one job, or in all jobs if
// job is "".
func (c *Client) Workers(ctx context.Context, job string) ([]JobWorker, error) {
	query := c.params()
	if job != "" {
		query.Set("job", job)
	}
	page, err := get[Page[JobWorker]](ctx, c, "/v1/workers", query)
	return page.Items, err
}

// PauseJob stops the node's own work on a job until ResumeJob, also across restarts. It does nothing if the job has ended.
func (c *Client) PauseJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "pause")
}

// DrainJob is like PauseJob, but first waits until the node's running programs of the job have ended, and starts no further ones.
// If ctx ends before that, the node works on as before.
func (c *Client) DrainJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "drain")
}

// StopDrained is like Stop, or with restarting like StopRestarting, but first waits as DrainJob does, for all jobs.
func (c *Client) StopDrained(ctx context.Context, restarting bool) error {
	query := url.Values{"drain": {"true"}, "restarting": {strconv.FormatBool(restarting)}}
	_, err := call[json.RawMessage](ctx, c, http.MethodPost, "/v1/stop", query)
	return err
}

// RefuseJob is like PauseJob, but tells the submitter not to expect the node to work on the job.
func (c *Client) RefuseJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "refuse")
}

// ResumeJob undoes PauseJob and RefuseJob.
func (c *Client) ResumeJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "resume")
}

// RemoveJob removes a finished job that the node submitted from all connected nodes, and returns it as it was. For a running job or another
// node's job, the error is an *Error with the code not-allowed.
func (c *Client) RemoveJob(ctx context.Context, job string) (Job, error) {
	return call[Job](ctx, c, http.MethodDelete, "/v1/jobs/"+url.PathEscape(job), c.params())
}

func (c *Client) postToJob(ctx context.Context, job, verb string) (Job, error) {
	return call[Job](ctx, c, http.MethodPost, "/v1/jobs/"+url.PathEscape(job)+"/"+verb, c.params())
}
