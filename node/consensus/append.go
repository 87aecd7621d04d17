// This file appends records to the total-order log.

package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// batchTimeout bounds the time for which one batch is retried across leaders.
const batchTimeout = 30 * time.Second

// errSuperseded is the error of a batch whose ID the voters have seen on other records.
var errSuperseded = fmt.Errorf("%w: the voters have seen later records of this node, which was reverted or has a duplicate; "+
	"this record may be among them, and the next send gets a new number", ErrRefused)

// Fence names a lock and the token that must hold it.
type Fence struct {
	Lock  string
	Token uint64
}

// AppendOptions are the options of Append. The zero value appends unconditionally.
type AppendOptions struct {
	// ID makes it safe to repeat the call, on any node: if one of the last 16,384 records with an ID has the same name and ID, nothing
	// is appended. It is at most 128 bytes.
	ID string
	// Fence, if its Lock is set, makes the call fail with ErrNotHolder unless the token holds the lock at that point of the log.
	Fence Fence
}

// Appended is the result of Append.
type Appended struct {
	Cursor         // of the record
	Duplicate bool // an earlier call with the same ID appended the record; in rare cases Seq is then 0 for unknown
}

// Append adds a record of at most 16 KiB to the log, and returns once a majority of the voters has stored it. The record precedes
// every record that is appended after Append has returned. Concurrent calls share one Raft entry, and the retries that a change of
// leader causes never add a second record.
//
// After a *gossipstate.NameError, a *LimitError, ErrNotHolder, ErrNotClient or ErrNotConfigured the record was not appended. After any
// other error, such as ErrNoQuorum or that of ctx, it may still be committed: repeat the call with the same ID to find out.
func (c *Client) Append(ctx context.Context, name string, payload []byte, o AppendOptions) (Appended, error) {
	if err := checkMessage(name, payload, o); err != nil {
		return Appended{}, err
	}
	if !c.group.Configured() {
		return Appended{}, ErrNotConfigured
	}
	if err := ctx.Err(); err != nil {
		return Appended{}, err
	}
	p := &pendingAppend{
		message: fsm.Message{Name: name, Payload: bytes.Clone(payload), ID: o.ID, Lock: o.Fence.Lock, Token: o.Fence.Token},
		done:    make(chan struct{}),
	}
	c.service.appends.add(p)
	if err := c.service.await(ctx, p.done); err != nil {
		c.service.appends.remove(p)
		return Appended{}, err
	}
	return p.result, p.err
}

func checkMessage(name string, payload []byte, o AppendOptions) error {
	if err := gossipstate.CheckName("event", name); err != nil {
		return err
	}
	if o.Fence != (Fence{}) {
		if err := checkLock(o.Fence.Lock, nil); err != nil {
			return err
		}
	}
	if err := checkSize("the ID", len(o.ID), fsm.MaxID); err != nil {
		return err
	}
	return checkSize("the payload", len(payload), fsm.MaxPayload)
}

// pendingAppend is one call of Append.
type pendingAppend struct {
	message fsm.Message
	done    chan struct{} // closed when result and err are valid
	result  Appended
	err     error
}

// appendQueue holds the calls that have not been sent yet.
type appendQueue struct {
	added signal

	mu      sync.Mutex
	waiting []*pendingAppend
}

func (q *appendQueue) add(p *pendingAppend) {
	q.mu.Lock()
	q.waiting = append(q.waiting, p)
	q.mu.Unlock()
	q.added.fire()
}

func (q *appendQueue) remove(p *pendingAppend) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = slices.DeleteFunc(q.waiting, func(other *pendingAppend) bool { return other == p })
}

// take removes and returns the oldest calls that fit into one request.
func (q *appendQueue) take() []*pendingAppend {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	for size := 0; n < min(len(q.waiting), fsm.MaxBatch); n++ {
		if size += q.waiting[n].message.Size(); size > fsm.MaxRequest {
			break
		}
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	return batch
}

// sendBatches sends one batch at a time until ctx ends. The voters remember only this node's last batch, which is enough to recognise
// a retry.
func (s *service) sendBatches(ctx context.Context) {
	for {
		added := s.appends.added.next()
		batch := s.appends.take()
		if len(batch) == 0 {
			if s.await(ctx, added) != nil {
				return
			}
			continue
		}
		reply, err := s.sendBatch(ctx, batch)
		if err != nil && ctx.Err() != nil {
			err = replica.ErrStopped // the context is that of Run, not the caller's
		}
		if errors.Is(err, ErrNoQuorum) {
			batch = append(batch, s.appends.take()...) // they have waited for the same majority
		}
		s.finish(batch, reply, err)
	}
}

// sendBatch sends the batch under a new ID.
//
// A node that was reverted with its memory finds its IDs used. It may have been saved while this very batch was in flight, so it
// sends the batch again only if the voters would recognise every record.
func (s *service) sendBatch(ctx context.Context, batch []*pendingAppend) (fsm.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	messages := make([]fsm.Message, len(batch))
	for i, p := range batch {
		messages[i] = p.message
	}
	s.batches.Add(1)
	reply, err := s.requestAppend(ctx, messages)
	if reply.Status == fsm.Superseded && allHaveIDs(messages) {
		reply, err = s.requestAppend(ctx, messages)
	}
	if err == nil && len(reply.Outcomes) != len(batch) {
		s.malformed.Add(1)
		err = fsm.ErrMalformed
	}
	return reply, err
}

func allHaveIDs(messages []fsm.Message) bool {
	return !slices.ContainsFunc(messages, func(m fsm.Message) bool { return m.ID == "" })
}

// requestAppend sends messages under the next batch ID.
func (s *service) requestAppend(ctx context.Context, messages []fsm.Message) (fsm.Reply, error) {
	generation, err := s.group.Replica().Generation(ctx) // it rises after a recovery or an identity conflict
	if err != nil {
		return fsm.Reply{}, err
	}
	id := fsm.BatchID{Generation: uint64(generation), Counter: s.batchCounter.Add(1)}
	reply, err := s.request(ctx, fsm.Request{Op: fsm.Append, Batch: id, Messages: messages})
	if reply.Status == fsm.Superseded {
		// Each applied batch has taken an index, so this one is above the counters that have been used.
		s.batchCounter.Store(max(id.Counter, reply.Index))
	}
	return reply, err
}

func (s *service) finish(batch []*pendingAppend, reply fsm.Reply, err error) {
	for i, p := range batch {
		if p.err = err; err == nil {
			outcome := reply.Outcomes[i]
			if p.err = errorOf(outcome.Status); p.err == nil {
				p.result = Appended{Cursor{reply.Group, outcome.Seq}, outcome.Status == fsm.Duplicate}
			}
			if outcome.Status == fsm.OK {
				s.appended.Add(1)
			}
		}
		close(p.done)
	}
}
