// This file is the target's side of a query: it admits requests, runs responders and holds their results until they are collected.

package query

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/callback"
)

// Limits of a target. All are guesses.
const (
	ackAfter  = 100 * time.Millisecond // a responder that takes longer is acknowledged, and its result collected later
	ioTimeout = 30 * time.Second       // to read a request or write a response, with room for retransmissions

	askRate     = 5    // asks per second from one peer
	askBurst    = 20   // asks from one peer at once
	maxLimiters = 1024 // peers whose rate is tracked

	maxCalls        = 256 // responders that are running or whose results are not yet collected
	maxCallsPerPeer = 32
)

type callKey struct {
	from peer.ID
	id   uint64
}

// call is one run of a responder. It stays in Service.calls until the responder has returned or was abandoned, and either the result
// was handed out or the asker's timeout has passed.
type call struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when result is set
	result response
}

// serve handles one stream, which carries one request and one response.
func (s *Service) serve(stream network.Stream) {
	from := stream.Conn().RemotePeer()
	defer conns.Hold(s.host, conns.Request, from)()
	_ = stream.SetReadDeadline(time.Now().Add(ioTimeout))
	req, err := readRequest(stream)
	if err != nil {
		if errors.Is(err, errMalformed) {
			s.count(s.counters.Served, Malformed)
		}
		_ = stream.Reset()
		return
	}
	resp := s.handle(context.Background(), from, req)
	_ = stream.SetWriteDeadline(time.Now().Add(ioTimeout))
	if _, err := stream.Write(resp.encode()); err != nil {
		_ = stream.Reset()
		return
	}
	_ = stream.Close()
}

// handle returns the response to a request from a peer or from this node.
func (s *Service) handle(ctx context.Context, from peer.ID, req request) response {
	key, wait := callKey{from, req.id}, req.timeout
	var c *call
	if req.kind == kindAsk {
		var refused response
		if c, refused = s.start(key, req); c == nil {
			s.count(s.counters.Served, refused.status)
			return refused
		}
		wait = ackAfter
	} else {
		s.mu.Lock()
		c = s.calls[key]
		s.mu.Unlock()
		if c == nil {
			return refusal(Failed, "the result is gone: the member has restarted, or the query has timed out")
		}
	}
	select {
	case <-c.done:
		s.forget(key, c)
		return c.result
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return response{status: pending}
}

// start runs the responder for an ask. If it may not run, start returns nil and the response that says why.
func (s *Service) start(key callKey, req request) (*call, response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.responders[req.name]
	switch {
	case s.stopped:
		return nil, refusal(Busy, "the member is shutting down")
	case s.deniesReadOnly(key.from, req.name):
		return nil, refusal(Denied, "the asker is a read-only member")
	case f == nil:
		return nil, refusal(NoResponder, "the member has no handler for this query")
	case !s.withinRate(key.from):
		return nil, refusal(Busy, fmt.Sprintf("more than %d queries a second from this asker", askRate))
	case s.calls[key] != nil || len(s.calls) >= maxCalls || s.callsOf(key.from) >= maxCallsPerPeer:
		return nil, refusal(Busy, ErrBusy.Error())
	}
	ctx, cancel := context.WithTimeout(context.Background(), req.timeout)
	c := &call{cancel: cancel, done: make(chan struct{})}
	s.calls[key] = c
	s.running.Go(func() {
		c.result = responseOf(callback.Call(ctx, s.callbacks, "responder "+req.name, func() ([]byte, error) {
			answer, err := f(ctx, Request{ID: req.id, From: key.from, Name: req.name, Payload: bytes.Clone(req.payload)})
			return bytes.Clone(answer), err
		}))
		s.count(s.counters.Served, c.result.status)
		close(c.done)
		<-ctx.Done()
		s.forget(key, c)
	})
	return c, response{}
}

// deniesReadOnly reports whether the asker is another, read-only member. Those may use only the queries that features of the
// node need, which check their askers themselves.
func (s *Service) deniesReadOnly(asker peer.ID, name string) bool {
	return asker != s.host.ID() && !strings.HasPrefix(name, BuiltinPrefix) && s.replica.ReadOnly(asker)
}

// forget releases a call whose responder has returned.
func (s *Service) forget(key callKey, c *call) {
	c.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[key] == c {
		delete(s.calls, key)
	}
}

// withinRate takes one ask from the allowance of p. The caller must hold mu.
func (s *Service) withinRate(p peer.ID) bool {
	if p == s.host.ID() {
		return true
	}
	l, ok := s.limiters.Get(p)
	if !ok {
		l = rate.NewLimiter(askRate, askBurst)
		s.limiters.Add(p, l)
	}
	return l.Allow()
}

// callsOf counts the calls of one asker. The caller must hold mu.
func (s *Service) callsOf(p peer.ID) (n int) {
	for key := range s.calls {
		if key.from == p {
			n++
		}
	}
	return n
}

// responseOf converts what a responder returned.
func responseOf(answer []byte, err error) response {
	switch {
	case errors.Is(err, ErrDenied):
		return refusal(Denied, err.Error())
	case errors.Is(err, ErrBusy), errors.Is(err, callback.ErrTooMany):
		return refusal(Busy, err.Error())
	case err != nil:
		return refusal(Failed, err.Error())
	case len(answer) > MaxPayload:
		return refusal(Failed, fmt.Sprintf("the answer has %d bytes; the limit is %d", len(answer), MaxPayload))
	}
	return response{body: answer}
}
