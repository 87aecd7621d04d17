// Package apiclient is what the clients in node/api and node/client share: the HTTP transport, server-sent events, and
// the continuation of watches across restarts of the node. It must depend only on the standard library.
package apiclient

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// maxAnswer bounds what a client reads of one answer. A page of values is the largest: 1 MiB of them, twice
// (base64 and text, whose every byte may take six as JSON), and as much again for the keys.
const maxAnswer = 32 << 20

// ContactHeader carries the topic's replica.ContactState in the response to a read of keys.
const ContactHeader = "P2pnode-Contact"

// Conn sends requests to one node. Its copies share their connections.
type Conn struct {
	Addr  string
	Token string
	HTTP  *http.Client
	// OnStale, if set, gets the state of a node that answers a read while it is not current. An error fails the request.
	// The pointer keeps api.Client comparable.
	OnStale *func(state string) error

	Base    string // scheme and host of every URL
	exposed bool   // requests leave the machine, and not in TLS
}

// New returns a Conn for an address that ParseEndpoint accepts. It does not connect.
func New(addr string) (*Conn, error) {
	e, err := ParseEndpoint(addr)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, e.Network, e.Address)
		},
		DisableCompression:    true, // the other end is this machine
		IdleConnTimeout:       30 * time.Second,
		MaxIdleConnsPerHost:   256, // so that concurrent writers keep their connections
		ResponseHeaderTimeout: 0,   // wait=all takes as long as the caller's context allows
	}
	exposed := !e.TLS && !e.Loopback()
	return &Conn{Addr: addr, HTTP: &http.Client{Transport: transport}, Base: e.URL(), exposed: exposed}, nil
}

// Request builds a request with the token. It fails if the token would leave the machine unencrypted.
func (c *Conn) Request(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Request, error) {
	u := c.Base + path
	if len(query) > 0 {
		u += "?" + query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, method, u, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("request %s %s: %w", method, path, err)
	}
	if c.Token != "" {
		if c.exposed {
			return nil, badAddr(c.Addr, "the token would be sent unencrypted", "use https://HOST:PORT")
		}
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}
	return req, nil
}

// RoundTrip sends req, and reads a successful response into body.
func (c *Conn) RoundTrip(body *bytes.Buffer, req *http.Request) error {
	resp, err := c.Send(req)
	if err != nil {
		return err
	}
	return c.readBody(body, req, resp)
}

// Send sends req, and returns a response with a status below 300.
func (c *Conn) Send(req *http.Request) (*http.Response, error) {
	resp, err := c.do(req)
	if err != nil {
		return nil, err
	}
	if err := c.checkContact(resp); err != nil {
		resp.Body.Close()
		return nil, err
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp, nil
	}
	var body bytes.Buffer
	if err := c.readBody(&body, req, resp); err != nil {
		return nil, err
	}
	return nil, answerError(resp, body.Bytes())
}

// do sends req, and returns a response of any status. It first rejects the header values that package http refuses,
// because that error would look like a failure to connect. It does not quote the value, which may be a token.
func (c *Conn) do(req *http.Request) (*http.Response, error) {
	control := func(r rune) bool { return (r < ' ' && r != '\t') || r == 0x7f }
	for name := range req.Header {
		if strings.ContainsFunc(req.Header.Get(name), control) {
			detail := "the value for the HTTP header " + name + " contains a line break or another control character"
			return nil, &Error{Code: CodeBadUsage, Detail: detail, Hint: "remove that character"}
		}
	}
	var wait waiting
	resp, err := c.HTTP.Do(wait.follow(req))
	if err != nil {
		return nil, wait.explain(c.Failed(req, err))
	}
	return resp, nil
}

func (c *Conn) checkContact(resp *http.Response) error {
	state := resp.Header.Get(ContactHeader)
	if c.OnStale == nil || state == "" || state == "current" {
		return nil
	}
	return (*c.OnStale)(state)
}

// readBody reads and closes the body of resp.
func (c *Conn) readBody(body *bytes.Buffer, req *http.Request, resp *http.Response) error {
	defer resp.Body.Close()
	n, err := body.ReadFrom(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return c.Failed(req, err)
	case n > maxAnswer:
		return fmt.Errorf("the response of %s is larger than %d MiB", req.URL.Path, maxAnswer>>20)
	}
	return nil
}

// Probe decodes the result of /livez or /readyz into health. A failed check is no error.
func (c *Conn) Probe(ctx context.Context, path string, health any) error {
	req, err := c.Request(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	resp, err := c.do(req)
	if err != nil {
		return err
	}
	var body bytes.Buffer
	if err := c.readBody(&body, req, resp); err != nil {
		return err
	}
	var shape readiness
	if json.Unmarshal(body.Bytes(), &shape) != nil || shape.Checks == nil {
		return answerError(resp, body.Bytes())
	}
	return json.Unmarshal(body.Bytes(), health)
}
