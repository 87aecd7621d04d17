package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

type request struct {
	method, path string
	query        url.Values
	body         []byte
	json         any // the body, if not nil
	ifVersion    *uint64
	ifMatch      string
}

// page is a response with a list.
type page[T any] struct {
	Items []T `json:"items"`
}

// params builds a query with the client's topic.
func (c *Client) params(pairs ...string) url.Values {
	return apiclient.Params(append(pairs, "topic", c.cfg.Topic)...)
}

// call sends r, and decodes the response into result unless that is nil.
func (c *Client) call(ctx context.Context, r request, result any) error {
	return c.once(func(conn *apiclient.Conn) error { return r.send(ctx, conn, result) })
}

// once runs one exchange with the node.
func (c *Client) once(f func(*apiclient.Conn) error) error {
	conn := *c.conn.Load()
	if c.cfg.RequireCurrent {
		conn.OnStale = new(staleError)
	}
	err := publicError(f(&conn))
	if Code(err) == apiclient.CodeNotRunning {
		_, _ = c.locate() // if this fails too, the next call uses the old address
	}
	return err
}

func (r request) send(ctx context.Context, conn *apiclient.Conn, result any) (err error) {
	if r.json != nil {
		if r.body, err = json.Marshal(r.json); err != nil {
			return err
		}
	}
	req, err := conn.Request(ctx, r.method, r.path, r.query, r.body)
	if err != nil {
		return err
	}
	if r.json != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if err := apiclient.SetCondition(req, r.ifVersion, r.ifMatch); err != nil {
		return err
	}
	var body bytes.Buffer
	if err := conn.RoundTrip(&body, req); err != nil || result == nil {
		return err
	}
	return json.Unmarshal(body.Bytes(), result)
}

// callNamed is call for a path in which %s stands for a name. It rejects the names that would select another route.
func (c *Client) callNamed(ctx context.Context, name string, r request, result any) error {
	if strings.Trim(name, ".") == "" {
		return newError(apiclient.CodeBadUsage, nil, fmt.Sprintf("%q is not a valid name", name), "use a-z, 0-9 and -")
	}
	r.path = fmt.Sprintf(r.path, url.PathEscape(name))
	return c.call(ctx, r, result)
}

// follow calls stream for each connection of a watch, and yields the error that ends it.
func follow[T any](ctx context.Context, c *Client, yield func(T, error) bool, stream func(*apiclient.Conn) error) {
	conn, err := c.locate()
	if err == nil {
		r := apiclient.Reconnector{Gone: nodeGone, Locate: c.locate}
		err = r.Retry(ctx, conn, stream)
	}
	if err != nil && ctx.Err() == nil {
		var none T
		yield(none, publicError(err))
	}
}
