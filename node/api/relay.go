package api

// This file writes a sequence of events to the reader of a stream.

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node"
)

// relay answers with a stream: it gives every item of seq to send, and a ping in every pause, until seq ends, the
// reader is gone, the server stops, or send reports that the stream is done. An error of seq goes out as the event
// error and ends the stream. A slow reader slows seq down, whose own bounded queue then drops and says so.
func relay[T any](s *Server, hc huma.Context, seq func(context.Context) iter.Seq2[T, error],
	send func(out *sender, v T) (done bool, err error),
) {
	relayBursts(s, hc, 0, seq, send)
}

// relayBursts is relay for a seq that can yield many items at once. Items that follow the previous one within burst share flushes.
func relayBursts[T any](s *Server, hc huma.Context, burst time.Duration, seq func(context.Context) iter.Seq2[T, error],
	send func(out *sender, v T) (done bool, err error),
) {
	s.metrics.streams.Inc()
	defer s.metrics.streams.Dec()
	out := openStream(hc)
	if err := out.rc.Flush(); err != nil || hc.Method() == http.MethodHead {
		return // the reader is gone, or wants no more
	}
	defer out.rc.SetWriteDeadline(time.Time{}) // the connection may serve other requests
	st := &relayed{out: out, burst: burst, last: time.Now(), busy: make(chan struct{}, 1), unflushed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(hc.Context())
	var background sync.WaitGroup
	background.Go(func() {
		defer cancel()
		st.maintain(ctx, s.closing)
	})
	defer func() {
		cancel()
		background.Wait()
		if cause := context.Cause(ctx); errors.Is(cause, errRevoked) || errors.Is(cause, errExpired) {
			s.sendFailure(hc, out, problem(node.CodeNoToken, cause.Error(), "ask the node's operator for a new token"))
		}
		_ = st.flush() // an error means that the reader is gone
	}()
	// The handler's own goroutine reads seq: with many watchers, passing each event on to another one would delay the last of them.
	for v, failure := range seq(ctx) {
		if ctx.Err() != nil {
			return
		}
		more := st.item(func() bool {
			if failure != nil {
				s.sendFailure(hc, out, failure)
				return false
			}
			done, err := send(out, v)
			return !done && err == nil
		})
		if !more {
			return
		}
	}
}

// relayed is a stream that two goroutines write: one its items, and the other pings and the flushes of bursts.
type relayed struct {
	burst     time.Duration
	unflushed chan struct{} // holds a token if maintain has to flush

	busy chan struct{} // holds a token while a goroutine uses the fields below, which may take as long as writeTimeout
	out  *sender
	last time.Time // of the latest item that was sent
}

func (r *relayed) acquire() { r.busy <- struct{}{} }
func (r *relayed) release() { <-r.busy }

// item calls write, which sends one item, and returns its result.
func (r *relayed) item(write func() bool) bool {
	r.acquire()
	defer r.release()
	now := time.Now()
	r.out.batch = now.Sub(r.last) < r.burst
	before := r.out.written
	more := write()
	if r.out.written != before { // items that are left out must not delay the ping
		r.last = now
	}
	if r.out.unflushed {
		wait.Signal(r.unflushed)
	}
	return more
}

// maintain flushes bursts and sends pings until ctx ends, closing is closed or the reader is gone.
func (r *relayed) maintain(ctx context.Context, closing <-chan struct{}) {
	ping := time.NewTimer(pingInterval)
	defer ping.Stop()
	for err := error(nil); err == nil; {
		select {
		case <-ctx.Done():
			return
		case <-closing:
			return
		case <-r.unflushed:
			err = r.flush()
		case <-ping.C:
			var next time.Duration
			next, err = r.pingIfQuiet()
			ping.Reset(next)
		}
	}
}

func (r *relayed) flush() error {
	r.acquire()
	defer r.release()
	r.out.batch = false
	return r.out.flush()
}

// pingIfQuiet sends a ping if there was no item for pingInterval. It returns the time until the next one can be due.
func (r *relayed) pingIfQuiet() (next time.Duration, err error) {
	r.acquire()
	defer r.release()
	now := time.Now()
	if left := pingInterval - now.Sub(r.last); left > 0 {
		return left, nil
	}
	r.out.batch = false
	return pingInterval, r.out.ping(now)
}
