package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// URL path prefixes that are followed by a key.
const (
	stateKeys = "/v1/state/"
	proofKeys = "/v1/proof/"
)

func keyPath(prefix, key string) string    { return apiclient.KeyPath(prefix, key) }
func durationParam(d time.Duration) string { return apiclient.DurationParam(d) }
func params(pairs ...string) url.Values    { return apiclient.Params(pairs...) }

// params builds a query from name-value pairs, and adds the client's topic.
func (c *Client) params(pairs ...string) url.Values {
	v := params(pairs...)
	if c.topic != "" {
		v.Set("topic", c.topic)
	}
	return v
}

func (c *Client) request(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Request, error) {
	req, err := c.conn.Request(ctx, method, path, query, body)
	return req, clientError(err)
}

// get fetches path and decodes the response.
func get[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return call[T](ctx, c, http.MethodGet, path, query)
}

// call makes a request without a body, and decodes the answer.
func call[T any](ctx context.Context, c *Client, method, path string, query url.Values) (answer T, err error) {
	req, err := c.request(ctx, method, path, query, nil)
	if err != nil {
		return answer, err
	}
	return do[T](c, req)
}

// callJSON is like call, and sends body as JSON.
func callJSON[T any](ctx context.Context, c *Client, method, path string, query url.Values, body any) (answer T, err error) {
	encoded, err := json.Marshal(body)
	if err != nil {
		return answer, fmt.Errorf("encode the request for %s: %w", path, err)
	}
	req, err := c.request(ctx, method, path, query, encoded)
	if err != nil {
		return answer, err
	}
	req.Header.Set("Content-Type", "application/json")
	return do[T](c, req)
}

// do sends req and decodes the response.
func do[T any](c *Client, req *http.Request) (T, error) {
	var v T
	body := takeBuffer()
	defer returnBuffer(body)
	if err := c.roundTripInto(body, req); err != nil {
		return v, err
	}
	err := decodeResponse(req.URL.Path, body.Bytes(), &v)
	return v, err
}

func decodeResponse(path string, body []byte, v any) error {
	if err := decode(body, v); err != nil {
		return fmt.Errorf("decode the response of %s: %w", path, err)
	}
	return nil
}

// roundTrip sends req and returns the body of a successful response.
func (c *Client) roundTrip(req *http.Request) ([]byte, error) {
	var body bytes.Buffer
	if err := c.roundTripInto(&body, req); err != nil {
		return nil, err
	}
	return body.Bytes(), nil
}

// roundTripInto is roundTrip with the caller's buffer.
func (c *Client) roundTripInto(body *bytes.Buffer, req *http.Request) error {
	return clientError(c.conn.RoundTrip(body, req))
}

// send sends req, and returns a response with a status below 300.
func (c *Client) send(req *http.Request) (*http.Response, error) {
	resp, err := c.conn.Send(req)
	return resp, clientError(err)
}

// failed returns the error for a request that broke off.
func (c *Client) failed(req *http.Request, err error) error {
	return clientError(c.conn.Failed(req, err))
}

// clientError converts an error of package apiclient to the exported type for its cause. It returns others unchanged.
func clientError(err error) error {
	e, ok := errors.AsType[*apiclient.Error](err)
	switch {
	case !ok:
		return err
	case e.Problem != nil:
		answer := new(Error)
		if err := json.Unmarshal(e.Problem, answer); err != nil {
			return fmt.Errorf("decode the error %s: %w", e.Code, err)
		}
		return answer
	case e.Status != 0:
		answer := problem(e.Code, e.Detail, e.Hint)
		answer.Status = e.Status
		return answer
	case e.Code == node.CodeAPINotRunning:
		return &UnreachableError{Addr: e.Addr, Err: e.Err}
	case e.BadAddr:
		return &ListenError{Addr: e.Addr, Detail: e.Detail, Hint: e.Hint}
	}
	return node.NewError(e.Code, e.Err, e.Detail, e.Hint)
}

type rawEvent = apiclient.Event

// stream yields the events of a stream, except pings.
func (c *Client) stream(ctx context.Context, path string, query url.Values) iter.Seq2[rawEvent, error] {
	return c.streamOf(ctx, http.MethodGet, path, query)
}

func (c *Client) streamOf(ctx context.Context, method, path string, query url.Values) iter.Seq2[rawEvent, error] {
	return c.streamWithBody(ctx, method, path, query, nil)
}

func (c *Client) streamWithBody(ctx context.Context, method, path string, query url.Values, body []byte) iter.Seq2[rawEvent, error] {
	return c.streamAfter(ctx, method, path, query, body, new(string))
}

// streamAfter resumes after *lastID unless that is empty, and stores each new event ID there.
func (c *Client) streamAfter(ctx context.Context, method, path string, query url.Values, body []byte, lastID *string) iter.Seq2[rawEvent, error] {
	return func(yield func(rawEvent, error) bool) {
		for e, err := range c.conn.Stream(ctx, method, path, query, body, lastID) {
			if !yield(e, clientError(err)) {
				return
			}
		}
	}
}

func decodeEvent[T any](e rawEvent) (T, error) {
	var v T
	if err := decode(e.Data, &v); err != nil {
		return v, fmt.Errorf("event %s: %w", e.Name, err)
	}
	return v, nil
}

// stateEvent decodes an event of /v1/watch/state.
func stateEvent(raw rawEvent) (Event, error) {
	e := Event{ID: Uint64(raw.ID), Kind: raw.Name}
	var err error
	switch raw.Name {
	case EventPut, EventDel, EventLost:
		e.Change, err = decodeEvent[Change](raw)
	case EventGap:
		e.Gap, err = decodeEvent[Gap](raw)
	}
	return e, err
}
