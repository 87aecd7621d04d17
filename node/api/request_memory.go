package api

// This file bounds the memory that the bodies of requests take together.

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

const (
	// Large bodies may together have 1/bodyShare of the state's budget, and at least minBodyMemory bytes. A body takes several times its
	// size until it is stored, and the default budget is a quarter of the machine's memory.
	bodyShare     = 3
	minBodyMemory = 4 << 20
	// smallBody is the number of bytes up to which a body never waits for others. It holds any single value.
	smallBody = 128 << 10
	// largeBodyTimeout is how long a client may take to send a large body, while others may be waiting. A guess.
	largeBodyTimeout = 2 * time.Minute
	// turnTimeout is how long a large body waits for its turn. It outlasts one other large body. A guess.
	turnTimeout = largeBodyTimeout + time.Minute
)

// http2Windows gives a connection room for the windows of all its streams. Otherwise the bodies that wait would use up its window, and
// stop the admitted one.
func http2Windows() *http.HTTP2Config {
	const streams, window = 250, 2 * smallBody // net/http's default; bytes
	return &http.HTTP2Config{MaxConcurrentStreams: streams, MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: streams * window}
}

// bodyMemory admits large bodies, in the order of their arrival.
type bodyMemory struct {
	limit  int64 // bytes of all together, and so of each
	taken  *semaphore.Weighted
	stream atomic.Pointer[string] // describes the request that has the whole budget, or is nil
}

func newBodyMemory(stateBudget int) *bodyMemory {
	limit := min(MaxTxnBytes, max(minBodyMemory, int64(stateBudget/bodyShare)))
	return &bodyMemory{limit: limit, taken: semaphore.NewWeighted(limit)}
}

// acquire takes size bytes. If it has to wait, it tells the client why.
func (m *bodyMemory) acquire(ctx context.Context, w http.ResponseWriter, r *http.Request, size int64) error {
	if m.taken.TryAcquire(size) {
		return nil
	}
	reportWaiting(w, r, m.holder())
	defer reportWaiting(w, r, "")
	turn, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	if m.taken.Acquire(turn, size) == nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return problem(node.CodeTimeout, fmt.Sprintf("the request has waited %v for %s", turnTimeout, m.holder()), apiclient.WaitingHint)
}

// holder describes what a large body has to wait for.
func (m *bodyMemory) holder() string {
	if stream := m.stream.Load(); stream != nil {
		return *stream
	}
	return "other large requests"
}

// reportWaiting sends an interim response that names what the request waits for, or "" once the wait is over. The client must have
// asked for that, because some take an interim response for the final one.
func reportWaiting(w http.ResponseWriter, r *http.Request, what string) {
	if r.Header.Get("Prefer") != apiclient.PreferProcessing {
		return
	}
	w.Header().Set(apiclient.WaitingHeader, what)
	w.WriteHeader(http.StatusProcessing)
	w.Header().Del(apiclient.WaitingHeader)
}

// alone runs f while no other large body is admitted. It is for a stream, which may take the whole budget. name is what waiting
// clients are told, such as "an import".
func (m *bodyMemory) alone(ctx context.Context, w http.ResponseWriter, r *http.Request, name string, f func() error) error {
	if err := m.acquire(ctx, w, r, m.limit); err != nil {
		return err
	}
	defer m.taken.Release(m.limit)
	m.stream.Store(new(name + " that began at " + time.Now().UTC().Format(time.RFC3339)))
	defer m.stream.Store(nil)
	err := f()
	if stalled := stallOf(r); stalled != nil { // f may have taken the stall for a damaged file
		return stalled
	}
	return err
}

// limitResponse bounds the time in which the client must read the response to what may be a large body, whose turn lasts until then.
func limitResponse(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength < 0 || r.ContentLength > smallBody {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(largeBodyTimeout)) // fails only without a connection
	}
}

// admittedBody is the body of a request. It waits for its turn once it has proved to be large.
type admittedBody struct {
	memory   *bodyMemory
	response http.ResponseWriter
	request  *http.Request
	most     int64 // bytes that the body can have
	read     int64
	held     int64     // of memory.taken
	turnEnd  time.Time // by which the rest must have arrived
	err      error     // why the body has no turn
}

func (b *admittedBody) Read(p []byte) (int, error) {
	if b.err == nil {
		b.err = b.takeTurn()
	}
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.request.Body.Read(p)
	b.read += int64(n)
	return n, err
}

// takeTurn returns nil if more of the body may be read.
func (b *admittedBody) takeTurn() error {
	switch {
	case b.read <= smallBody:
	case b.held == 0:
		if err := b.memory.acquire(b.request.Context(), b.response, b.request, b.most); err != nil {
			return err
		}
		b.held, b.turnEnd = b.most, time.Now().Add(largeBodyTimeout)
	case time.Now().After(b.turnEnd):
		return problem(node.CodeTimeout, fmt.Sprintf("the body did not arrive within %v", largeBodyTimeout), "split it into several requests")
	}
	return nil
}

// release ends the body's turn. Call it once, when the request has been handled.
func (b *admittedBody) release() { b.memory.taken.Release(b.held) }
