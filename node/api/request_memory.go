package api

// This file bounds the memory that the bodies of requests take together.

import (
	"context"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/semaphore"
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
)

// http2Windows gives a connection room for the windows of all its streams. Otherwise the bodies that wait would use up its window, and
// stop the admitted one.
func http2Windows() *http.HTTP2Config {
	const streams, window = 250, 2 * smallBody // net/http's default; bytes
	return &http.HTTP2Config{MaxConcurrentStreams: streams, MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: streams * window}
}

// bodyMemory admits large bodies, in the order of their arrival.
type bodyMemory struct {
	limit int64 // bytes of all together, and so of each
	taken *semaphore.Weighted
}

func (s *Server) newBodyMemory() bodyMemory {
	limit := min(MaxTxnBytes, max(minBodyMemory, int64(s.node.Replica().MaxMemory()/bodyShare)))
	return bodyMemory{limit, semaphore.NewWeighted(limit)}
}

// alone runs f while no other large body is admitted. It is for a stream, which may take the whole budget.
func (m bodyMemory) alone(ctx context.Context, f func() error) error {
	if err := m.taken.Acquire(ctx, m.limit); err != nil {
		return err
	}
	defer m.taken.Release(m.limit)
	return f()
}

// admittedBody is the body of a request. It waits for its turn once it has proved to be large.
type admittedBody struct {
	memory  bodyMemory
	request *http.Request
	control *http.ResponseController
	most    int64 // bytes that the body can have
	read    int64
	held    int64 // of memory.taken
}

func (b *admittedBody) Read(p []byte) (int, error) {
	if b.held == 0 && b.read > smallBody {
		if err := b.memory.taken.Acquire(b.request.Context(), b.most); err != nil {
			return 0, err
		}
		b.held = b.most
		_ = b.control.SetReadDeadline(time.Now().Add(largeBodyTimeout)) // fails only without a connection
	}
	n, err := b.request.Body.Read(p)
	if b.read += int64(n); b.held > 0 && err == io.EOF {
		_ = b.control.SetReadDeadline(time.Time{}) // it would abort a request that waits
	}
	return n, err
}

// release ends the body's turn. Call it once, when the request has been handled.
func (b *admittedBody) release() { b.memory.taken.Release(b.held) }
