package api

// This file holds the options that carry a client's watches across lost connections and restarts of the node.

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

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
	d.reconnect = &apiclient.Reconnector{Gone: nodeGone, Lost: o.Lost, Restored: o.Restored}
	if o.Locate != nil {
		d.reconnect.Locate = func() (*apiclient.Conn, error) {
			located, err := o.Locate()
			if err != nil {
				return nil, err
			}
			return &located.conn, nil
		}
	}
	return &d
}

// Retry calls f with a client for the node. After WithReconnect, it calls f again whenever f has failed because the node was gone, so
// f must be safe to repeat. It returns the result of f, an error of connecting, or the error of ctx.
func (c *Client) Retry(ctx context.Context, f func(context.Context, *Client) error) error {
	if c.reconnect == nil {
		return f(ctx, c)
	}
	return clientError(c.reconnect.Retry(ctx, &c.conn, func(session *apiclient.Conn) error {
		return f(ctx, &Client{conn: *session, topic: c.topic, order: c.order})
	}))
}

// nodeGone reports whether err may end once the node has restarted.
func nodeGone(err error) bool {
	err = clientError(err)
	if e, ok := errors.AsType[*Error](err); ok {
		return apiclient.Transient(e.Code, e.Status)
	}
	return errors.As(err, new(*UnreachableError)) || node.ExitCode(err) == node.ExitUnreachable
}
