// Package linearize only supports tests. It runs concurrent clients against the total-order log and one lock, records
// their history, and checks it with porcupine. The tests in virtual time and on real processes share it, and inject the
// faults themselves.
//
// Not a supported API: it may change in any release.
package linearize

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
)

// Node is what the clients use of one node. After any error, the outcome of a call is unknown.
type Node interface {
	// Append appends a record. If token is not 0, it must hold the lock, and otherwise the result is 0 and no error.
	Append(ctx context.Context, payload, id string, token uint64) (seq uint64, err error)
	// Campaign waits for the lock.
	Campaign(ctx context.Context) (Lease, error)
	// Holder asks the leader for the token that holds the lock, which is 0 if it is free.
	Holder(ctx context.Context) (token uint64, err error)
}

// Lease is the part of consensus.Lease that the clients use.
type Lease interface {
	Token() uint64
	Done() <-chan struct{}
	Deadline() time.Time
	Release(context.Context) error
}

// Workload describes the clients.
type Workload struct {
	Nodes int
	Node  func(i int) Node // returns the present process of a node, which may be down
	Seed  uint64
	Pause time.Duration // the mean time between two calls of one client
}

// History is the record of a workload.
type History struct {
	w     Workload
	clock atomic.Int64 // orders calls and returns; virtual time could not

	Appends, Writes, Refusals, Grants atomic.Int64 // acknowledged so far; Writes and Refusals count fenced appends

	mu     sync.Mutex
	ops    []porcupine.Operation
	leases []interval
}

// interval is the time in which a holder could rely on its lease.
type interval struct {
	token      uint64
	start, end time.Time
}

// Start starts a writer and a contender for each node, and one reader. stop ends them and waits for them.
func Start(ctx context.Context, w Workload) (h *History, stop func()) {
	h = &History{w: w}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	clients := uint64(0)
	start := func(home int, step func(*client, context.Context)) {
		clients++
		c := &client{History: h, id: clients, home: home, rng: rand.New(rand.NewPCG(w.Seed, clients))}
		wg.Go(func() {
			for c.pause(ctx) {
				step(c, ctx)
			}
		})
	}
	for i := range w.Nodes {
		start(i, (*client).write)
		start(i, (*client).contend)
	}
	start(0, (*client).read)
	return h, func() { cancel(); wg.Wait() }
}

type client struct {
	*History
	id       uint64
	home     int
	rng      *rand.Rand
	payloads int
}

// pause waits for a random time and reports whether the client should go on.
func (c *client) pause(ctx context.Context) bool {
	select {
	case <-time.After(time.Duration(c.rng.Int64N(2 * int64(c.w.Pause)))):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (c *client) anyNode() Node { return c.w.Node(c.rng.IntN(c.w.Nodes)) }

func (c *client) payload() string {
	c.payloads++
	return fmt.Sprintf("%d.%d", c.id, c.payloads)
}

// record adds an operation that was called at the given tick. If it failed, it may take effect at any later time.
func (c *client) record(called int64, op operation, err error) {
	returned := c.clock.Add(1)
	if op.unknown = err != nil; op.unknown {
		returned = math.MaxInt64
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops = append(c.ops, porcupine.Operation{Input: op, Call: called, Return: returned})
}

// write appends one record. Every other one has an ID and is sent until two calls have succeeded, on any nodes.
func (c *client) write(ctx context.Context) {
	op, called := operation{kind: appendOp, payload: c.payload()}, c.clock.Add(1)
	var err error
	if c.rng.IntN(2) == 0 {
		op.seq, err = c.w.Node(c.home).Append(ctx, op.payload, "", 0)
	} else {
		for successes := 0; successes < 2; {
			if op.seq, err = c.anyNode().Append(ctx, op.payload, op.payload, 0); err == nil {
				successes++
			} else if !c.pause(ctx) {
				break
			}
		}
	}
	if c.record(called, op, err); err == nil {
		c.Appends.Add(1)
	}
}

// contend takes the lock and writes to the fenced register. Then it writes twice more, as a holder does that was paused.
func (c *client) contend(ctx context.Context) {
	called := c.clock.Add(1)
	lease, err := c.w.Node(c.home).Campaign(ctx)
	if err != nil {
		return
	}
	held := interval{token: lease.Token(), start: time.Now()}
	c.record(called, operation{kind: grantOp, token: held.token}, nil)
	c.Grants.Add(1)
	for n := 1 + c.rng.IntN(8); n > 0 && c.pause(ctx) && !closed(lease.Done()); n-- {
		c.writeFenced(ctx, held.token)
	}
	if held.end = time.Now(); lease.Deadline().Before(held.end) {
		held.end = lease.Deadline()
	}
	c.mu.Lock()
	c.leases = append(c.leases, held)
	c.mu.Unlock()

	called = c.clock.Add(1)
	if lease.Release(ctx) == nil {
		c.record(called, operation{kind: releaseOp, token: held.token}, nil)
	}
	for n := 2; n > 0 && ctx.Err() == nil; n-- {
		c.writeFenced(ctx, held.token)
		c.pause(ctx)
	}
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// writeFenced uses any node, so that a holder whose own node is cut off still reaches the register.
func (c *client) writeFenced(ctx context.Context, token uint64) {
	op, called := operation{kind: appendOp, payload: c.payload(), token: token}, c.clock.Add(1)
	var err error
	op.seq, err = c.anyNode().Append(ctx, op.payload, "", token)
	switch c.record(called, op, err); {
	case err != nil:
	case op.seq == 0:
		c.Refusals.Add(1)
	default:
		c.Writes.Add(1)
	}
}

func (c *client) read(ctx context.Context) {
	called := c.clock.Add(1)
	if token, err := c.anyNode().Holder(ctx); err == nil {
		c.record(called, operation{kind: holderOp, token: token}, nil)
	}
}
