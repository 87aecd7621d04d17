// This file holds the application that runs on the voter group: locks and the total-order log.

package consensus

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// service has a voter's side (machine.go, serve.go, lead.go) and a client's side (mirror.go, locks.go, append.go, read.go).
type service struct {
	group *group.Group

	voter     atomic.Pointer[machine]   // the live machine of this node's voter; it may be out of date if the voter has stopped
	readCache atomic.Pointer[readCache] // the newest of gossiped and queried
	gossiped  atomic.Pointer[readCache] // what the voters' keys hold now
	queried   atomic.Pointer[readCache] // what consult has last got from the leader
	written   signal                    // the mirror must read its sources again
	verify    chan struct{}             // holds a token if consult must check the group
	applied   signal                    // this node's voter has applied an entry
	locks     signal                    // the read cache has changed
	records   signal                    // the read cache has changed, or this node's voter has applied records
	appends   appendQueue
	stopped   chan struct{} // closed when run has returned

	batchCounter atomic.Uint64 // of the last batch that was sent

	appended, batches, fetches, expired, malformed atomic.Uint64
}

func newService() *service {
	s := &service{stopped: make(chan struct{}), verify: make(chan struct{}, 1)}
	s.gossiped.Store(&readCache{})
	s.queried.Store(&readCache{})
	s.readCache.Store(&readCache{})
	return s
}

func (s *service) bind(g *group.Group) { s.group = g }

// run does the client's background work until ctx ends.
func (s *service) run(ctx context.Context, _ *group.Group) error {
	defer close(s.stopped)
	var wg sync.WaitGroup
	wg.Go(func() { s.mirror(ctx) })
	wg.Go(func() { s.sendBatches(ctx) })
	wg.Go(func() { s.standIn(ctx) })
	wg.Go(func() { s.consult(ctx) })
	wg.Wait()
	return nil
}

// NewMachine implements group.Service.
func (s *service) NewMachine(live bool) group.StateMachine {
	m := &machine{state: fsm.New()}
	if live {
		m.onRecords, m.onChange = &s.records, &s.applied
		s.voter.Store(m)
	}
	return m
}

// call sends a request to the leader. A status other than OK is left to the caller.
func (s *service) call(ctx context.Context, r fsm.Request) (fsm.Reply, error) {
	before := s.group.Watermark()
	reply, err := s.decode(s.group.Call(ctx, r.Encode()))
	if err == nil {
		err = s.checkReply(before, r.Op, reply)
	}
	return reply, err
}

func (s *service) decode(answer []byte, err error) (fsm.Reply, error) {
	if err != nil {
		return fsm.Reply{}, err
	}
	reply, err := fsm.DecodeReply(answer)
	if err != nil {
		s.malformed.Add(1)
	}
	return reply, err
}

// Usage describes the locks and the log as one node sees them. The counters start at 0 in every process.
type Usage struct {
	Sessions int    // open sessions; 0 unless this node is a voter
	Locks    int    // held locks, as published by the voters
	Last     Cursor // after the last record that this node knows to be committed

	Appended  uint64 // records that this node has added to the log
	Batches   uint64 // batches in which it has sent records
	Fetches   uint64 // requests to other voters for records that gossip did not bring
	Expired   uint64 // sessions that it has expired as the leader
	Malformed uint64 // invalid requests, replies and published values from peers
}

// Usage returns the present figures without any I/O.
func (c *Client) Usage() Usage {
	s := c.service
	p := s.readCache.Load()
	u := Usage{
		Last: Cursor{p.group, p.last}, Appended: s.appended.Load(), Batches: s.batches.Load(), Fetches: s.fetches.Load(), Expired: s.expired.Load(),
		Malformed: s.malformed.Load(),
	}
	for _, b := range p.buckets {
		if b != nil {
			u.Locks += len(b.Holders)
		}
	}
	if m := s.localVoter(); m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		u.Sessions, _ = m.state.Counts()
		u.Last.Seq = max(u.Last.Seq, m.state.Last())
	}
	return u
}

// signal wakes all goroutines that wait for a change. The zero value is ready to use.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that the next fire closes. Call it before reading the state that may change.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
