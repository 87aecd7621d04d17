package apiclient

import (
	"context"
	"iter"
	"sync/atomic"
	"time"
)

// reconnectPause is the time between two attempts to reach a node that has gone. A guess.
const reconnectPause = 250 * time.Millisecond

// Reconnector is the connection state that the watches of one client share. Only Gone is required.
type Reconnector struct {
	Gone     func(error) bool      // reports whether an error may end once the node has restarted
	Locate   func() (*Conn, error) // finds the node again, for each attempt to reconnect
	Lost     func(error)           // called once per outage, as is Restored
	Restored func()

	session  atomic.Pointer[Conn] // differs after each outage; nil during one
	answered atomic.Bool          // the node has answered at least once
	lost     atomic.Bool          // there has been an outage
}

// Retry calls f once the node has started, and again whenever f has failed because the node was gone.
func (r *Reconnector) Retry(ctx context.Context, c *Conn, f func(*Conn) error) error {
	for {
		session, err := r.connect(ctx, c)
		if session != nil {
			if err = f(session); err == nil {
				return nil
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil: // the node is starting
		case !r.answered.Load(): // the address is probably wrong
			return err
		case !r.Gone(err):
			return err
		case session != nil:
			r.lose(session, err)
		}
		select {
		case <-time.After(reconnectPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readiness is the part of api.Health that shows whether a node has started.
type readiness struct {
	Checks []struct{ Name, Status string }
}

// connect returns the current session, or makes one attempt to begin the next. It returns nil without an error while
// the node starts.
func (r *Reconnector) connect(ctx context.Context, c *Conn) (session *Conn, err error) {
	if session = r.session.Load(); session != nil {
		return session, nil
	}
	if r.Locate != nil && r.answered.Load() {
		if c, err = r.Locate(); err != nil {
			return nil, err
		}
		defer c.HTTP.CloseIdleConnections() // an attempt that is discarded must leave no connection
	}
	var health readiness
	if err := c.Probe(ctx, "/readyz", &health); err != nil {
		return nil, err
	}
	r.answered.Store(true)
	for _, check := range health.Checks {
		if check.Name == "started" && check.Status != "ok" {
			return nil, nil // until its first sync, the node's state may be outdated
		}
	}
	if r.session.CompareAndSwap(nil, new(*c)) && r.lost.Load() && r.Restored != nil {
		r.Restored()
	}
	return r.session.Load(), nil
}

// lose ends a session, unless another watch has done so.
func (r *Reconnector) lose(session *Conn, cause error) {
	r.lost.Store(true)
	if r.session.CompareAndSwap(session, nil) && r.Lost != nil {
		r.Lost(cause)
	}
}

// Relay yields the items that read makes of each event. It returns the first error, or nil if the caller stops.
func Relay[T any](events iter.Seq2[Event, error], read func(Event) ([]T, error), yield func(T, error) bool) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		items, err := read(e)
		if err != nil {
			return err
		}
		for _, item := range items {
			if !yield(item, nil) {
				return nil
			}
		}
	}
	return nil
}
