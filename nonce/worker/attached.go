package worker

// This file holds the submitter's side of attached jobs: those that one client, such as a miner, keeps replacing.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

const (
	// MaxAttached is the limit on Attachment.Jobs.
	MaxAttached = 16

	attachLease   = 5 * time.Second // how long attached jobs outlast the last call of Attach, or the start of the pool; guess
	attachedCells = 16              // for each worker
)

// Errors of attached jobs.
var (
	ErrOtherClient = errors.New("another client has attached jobs to this node")
	ErrAttached    = errors.New("it ends when its client stops")
)

// Attachment is all the work that a client wants done now.
type Attachment struct {
	Client    string      // identifies the client; a pool serves one at a time
	Jobs      []nonce.Job // as for Submit, and identified by their payloads
	Collected [][]byte    // payloads of the jobs whose results the client has stored
	Note      string      // becomes the Note of new jobs
	Last      bool        // the client is stopping, so another may attach at once
}

// client is the last caller of Attach.
type client struct {
	name  string
	until time.Time
}

// Attach makes a.Jobs the attached jobs of this node: in one commit, it submits those that are new and withdraws all others. The client
// must call it again within 5 s, or its jobs are withdrawn. A job with a result stays in both cases, also across restarts, until it is
// listed in a.Collected. Errors are those of Submit, and ErrOtherClient.
func (p *Pool) Attach(ctx context.Context, a Attachment) error {
	if len(a.Jobs) > MaxAttached {
		return &JobError{Err: fmt.Errorf("%d attached jobs, at most %d", len(a.Jobs), MaxAttached)}
	}
	a = deep.Copy(a)
	for i := range a.Jobs {
		job := &a.Jobs[i]
		if job.Attached, job.Note = true, a.Note; job.Cell == 0 {
			job.Cell = job.Range.Len()/uint64(attachedCells*max(1, len(p.cfg.Workers()))) + 1
		}
		if err := p.complete(job, time.Now()); err != nil {
			return &JobError{Err: err}
		}
	}
	select {
	case p.submits <- struct{}{}:
		defer func() { <-p.submits }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var writes []Write
	var refusal error
	if err := p.do(ctx, false, func(l *loop) { writes, refusal = l.attach(a, time.Now()) }); err != nil {
		return err
	}
	if len(writes) == 0 {
		return refusal
	}
	ctx = context.WithoutCancel(ctx)
	if err := p.state.Put(ctx, writes...); err != nil {
		return fmt.Errorf("writing attached jobs: %w", err)
	}
	return p.do(ctx, true, func(l *loop) { l.applyOwn(writes) })
}

// attach renews the client's lease, and returns the writes that turn this node's attached jobs into those of a.
func (l *loop) attach(a Attachment, now time.Time) (writes []Write, err error) {
	if l.client.name != "" && l.client.name != a.Client && now.Before(l.client.until) {
		return nil, ErrOtherClient
	}
	if l.client = (client{a.Client, now.Add(attachLease)}); a.Last {
		l.client = client{}
	}
	if s := l.series[l.cfg.Self]; s != nil {
		s.note, s.active = a.Note, now
	}
	var kept [][]byte
	for _, id := range l.attachedJobs(l.cfg.Self) {
		def, _, _ := l.board.Job(id)
		wanted := slices.ContainsFunc(a.Jobs, func(j nonce.Job) bool { return bytes.Equal(j.Payload, def.Payload) })
		if wanted || l.board.Results(id) > 0 && !hasPayload(a.Collected, def.Payload) {
			kept = append(kept, def.Payload)
		} else {
			writes = append(writes, Write{Key: definitionKey(id), Delete: true})
		}
	}
	for _, job := range a.Jobs {
		if !hasPayload(kept, job.Payload) {
			value := board.EncodeJob(&job)
			writes = append(writes, Write{Key: definitionKey(nonce.NewJobID(l.cfg.Self, value)), Value: value, ContentType: board.ContentType})
			kept = append(kept, job.Payload)
		}
	}
	if len(kept) > 2*MaxAttached {
		return nil, ErrTooManyJobs
	}
	return writes, nil
}

func hasPayload(all [][]byte, payload []byte) bool {
	return slices.ContainsFunc(all, func(p []byte) bool { return bytes.Equal(p, payload) })
}

// attachedJobs lists the attached jobs of a submitter, oldest first.
func (l *loop) attachedJobs(submitter nonce.ID) []nonce.JobID {
	return slices.DeleteFunc(l.board.Jobs(), func(id nonce.JobID) bool {
		def, by, _ := l.board.Job(id)
		return !def.Attached || by != submitter
	})
}

// expireClient withdraws the jobs of a client that has gone, except those with a result.
func (l *loop) expireClient(now time.Time) {
	if l.series[l.cfg.Self] == nil || now.Before(l.client.until) {
		return
	}
	for _, id := range l.attachedJobs(l.cfg.Self) {
		if l.board.Results(id) == 0 {
			l.deleteDefinition(id, now)
		}
	}
}

// AwaitAttached returns when one of this node's attached jobs is over, or with the error of ctx.
func (p *Pool) AwaitAttached(ctx context.Context) error {
	over := make(chan struct{})
	defer p.do(context.WithoutCancel(ctx), true, func(l *loop) { delete(l.collectors, over) })
	if err := p.do(ctx, false, func(l *loop) { l.collectors[over] = true; l.wakeCollectors(time.Now()) }); err != nil {
		return err
	}
	select {
	case <-over:
		return nil
	case <-p.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wakeCollectors ends the calls of AwaitAttached if a job is over.
func (l *loop) wakeCollectors(now time.Time) {
	over := func(id nonce.JobID) bool { return l.board.State(id, l.cfg.Workers(), now).Over() }
	if len(l.collectors) == 0 || !slices.ContainsFunc(l.attachedJobs(l.cfg.Self), over) {
		return
	}
	for c := range l.collectors {
		close(c)
	}
	clear(l.collectors)
}
