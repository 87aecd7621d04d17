package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// WithStaleWarning returns a copy of the client that calls warn whenever a node that is not current on the topic
// answers a read of keys, begins a watch or finds no key to delete. state is "syncing", "cut-off" or "not-admitted".
func (c *Client) WithStaleWarning(warn func(state string)) *Client {
	d := *c
	d.conn.OnStale = nil
	if warn != nil {
		d.conn.OnStale = new(func(state string) error {
			warn(state)
			return nil
		})
	}
	return &d
}

// Topics lists the topics that the node is on or knows of.
func (c *Client) Topics(ctx context.Context) (Topics, error) {
	return get[Topics](ctx, c, topicsPath, nil)
}

// JoinTopic makes the node join a topic, as node.Node.JoinTopic does, and returns the new list.
func (c *Client) JoinTopic(ctx context.Context, name string) (Topics, error) {
	return c.changeTopic(ctx, http.MethodPut, name, nil)
}

// LeaveTopic makes the node leave a topic, as node.Node.LeaveTopic does, and returns the new list. Without force, the last holder
// refuses with an *Error that has the code last-holder.
func (c *Client) LeaveTopic(ctx context.Context, name string, force bool) (Topics, error) {
	query := url.Values{}
	if force {
		query.Set("force", "true")
	}
	return c.changeTopic(ctx, http.MethodDelete, name, query)
}

func (c *Client) changeTopic(ctx context.Context, method, name string, query url.Values) (Topics, error) {
	if wire.CheckName("topic", name) != nil { // it may not be a path segment
		return Topics{}, invalid("path.topic", name, "must be 1 to 32 characters of a-z, 0-9 and -")
	}
	return call[Topics](ctx, c, method, topicsPath+"/"+name, query)
}
