package api

// This file holds the loop that carries a client's watches across lost connections and restarts of the node.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

// reconnectPause is the time between two attempts to reach a node that has gone. A guess.
const reconnectPause = 250 * time.Millisecond

// ReconnectOptions are the options of WithReconnect. Any of them may be nil. They are called on the goroutines of the watches.
type ReconnectOptions struct {
	// Locate returns a new client for each attempt to reconnect, if the node's address or token may have changed.
	Locate func() (*Client, error)
	// Lost and Restored are called once per outage, however many watches share the client.
	Lost     func(error)
	Restored func()
}

// WithReconnect returns a copy of the client whose watches outlive their connection. They wait until the node is back and has
// started, and then yield what has changed, or a gap where that is unknown. A watch still fails if the node has never answered,
// since that usually means a wrong address. Other calls are not repeated; see Retry.
func (c *Client) WithReconnect(o ReconnectOptions) *Client {
	d := *c
	d.reconnect = &reconnector{options: o}
	return &d
}

// Retry calls f with a client for the node. After WithReconnect, it calls f again whenever f has failed because the node was gone, so
// f must be safe to repeat. It returns the result of f, an error of connecting, or the error of ctx.
func (c *Client) Retry(ctx context.Context, f func(context.Context, *Client) error) error {
	r := c.reconnect
	if r == nil {
		return f(ctx, c)
	}
	for {
		session, err := r.connect(ctx, c)
		if session != nil {
			once := *session
			once.topic, once.order, once.reconnect = c.topic, c.order, nil
			if err = f(ctx, &once); err == nil {
				return nil
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && !(r.answered.Load() && nodeGone(err)):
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

// nodeGone reports whether err may end once the node has restarted.
func nodeGone(err error) bool {
	if e, ok := errors.AsType[*Error](err); ok {
		fromProxy := e.Code == node.CodeInternal && e.Status >= http.StatusBadGateway && e.Status <= http.StatusGatewayTimeout
		return fromProxy || e.Code == node.CodeStopped || e.Code == node.CodeNotReady
	}
	return errors.As(err, new(*UnreachableError)) || node.ExitCode(err) == node.ExitUnreachable
}

// reconnector is the connection state that the watches of one client share.
type reconnector struct {
	options  ReconnectOptions
	session  atomic.Pointer[Client] // differs after each outage; nil during one
	answered atomic.Bool            // the node has answered at least once
	lost     atomic.Bool            // there has been an outage
}

// connect returns the current session, or makes one attempt to begin the next. It returns nil without an error while the node starts.
func (r *reconnector) connect(ctx context.Context, c *Client) (session *Client, err error) {
	if session = r.session.Load(); session != nil {
		return session, nil
	}
	session = new(*c)
	if r.options.Locate != nil && r.answered.Load() {
		if session, err = r.options.Locate(); err != nil {
			return nil, err
		}
		defer session.Close() // an attempt that is discarded must leave no connection
	}
	h, err := session.Readyz(ctx)
	if h.Checks == nil {
		return nil, err
	}
	r.answered.Store(true)
	if slices.ContainsFunc(h.Checks, func(c Check) bool { return c.Name == "started" && c.Status != node.CheckOK }) {
		return nil, nil // until its first sync, the node's state may be outdated
	}
	if r.session.CompareAndSwap(nil, session) && r.lost.Load() && r.options.Restored != nil {
		r.options.Restored()
	}
	return r.session.Load(), nil
}

// lose ends a session, unless another watch has done so.
func (r *reconnector) lose(session *Client, cause error) {
	r.lost.Store(true)
	if r.session.CompareAndSwap(session, nil) && r.options.Lost != nil {
		r.options.Lost(cause)
	}
}
