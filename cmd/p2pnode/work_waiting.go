package main

import (
	"context"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

const (
	answerWait = 2 * time.Second        // for workers to take or decline a new job
	memberWait = 500 * time.Millisecond // for a node that has just started to learn of its workers
	answerPoll = 50 * time.Millisecond
)

// awaitAnswer returns a new job as soon as a worker has taken it or it is known to wait, or else after answerWait.
func awaitAnswer(ctx context.Context, c *api.Client, job api.Job) api.Job {
	for began := time.Now(); !job.Ended() && job.Workers == 0 && job.Done == 0 && time.Since(began) < answerWait; {
		if w := job.Waiting; w != nil && (w.Cause != string(nonce.NoWorkers) || time.Since(began) >= memberWait) {
			break
		}
		time.Sleep(answerPoll)
		latest, err := c.Job(ctx, job.ID)
		if err != nil {
			break // the job was submitted all the same
		}
		job = latest
	}
	return job
}

// waitingDetail returns why a job waits, with the names of the first few workers concerned.
func waitingDetail(ctx context.Context, w *api.JobWaiting, who *names) string {
	if len(w.Workers) == 0 {
		return plain(w.Detail)
	}
	return plain(w.Detail) + " (" + firstWorkers(ctx, w.Workers, who) + ")"
}

// firstWorkers returns the names of the first few workers.
func firstWorkers(ctx context.Context, ids []string, who *names) string {
	const most = 3
	if len(ids) > most {
		return nameList(ctx, who, ids[:most]) + ", ..."
	}
	return nameList(ctx, who, ids)
}

// noteWaiting prints why a job is waiting, and what to do about it.
func (a *app) noteWaiting(ctx context.Context, w *api.JobWaiting, who *names) {
	if w != nil && !a.json {
		a.warn("the job is waiting: "+waitingDetail(ctx, w, who), plain(w.Hint))
		a.warnIfNotAdmitted(ctx, who.node)
	}
}

// proofText describes the value of Job.Proof.
func proofText(proof string) string {
	switch nonce.Proof(proof) {
	case nonce.ProofShares:
		return "each cell needs shares or a second worker"
	case nonce.ProofWaived:
		return "some cells were accepted without shares, because no worker could confirm them"
	}
	return "no shares"
}
