// Package bitcoin gets block templates from a Bitcoin node, builds blocks from them and submits them (BIP 22, 23, 34, 141 and 145).
// Its errors are of the type *Error, or those of a context.
package bitcoin

// This file holds the JSON-RPC client. btcd's rpcclient has no contexts, which a long poll needs.

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/input"
)

const (
	callTimeout = 30 * time.Second // of all calls but long polls; guess
	maxReply    = 64 << 20         // several times the template of a full block
	maxCertFile = 1 << 20
)

// Error codes that btcd and Bitcoin Core share.
const (
	codeNoPeers     = -9
	codeDownloading = -10
	codeUndecodable = -22
	codeInvalid     = -25
	codeStarting    = -28
	codeNoMethod    = -32601
)

// Config says how to reach a Bitcoin node.
type Config struct {
	URL        string
	CookieFile string // holds user:password
	CertFile   string // certificates to trust in place of the system's; may be ""
	Plaintext  bool   // allows http to another machine
}

// Client calls one Bitcoin node. It uses no proxy and follows no redirect, so that only this node gets the credentials. It is safe for
// concurrent use.
type Client struct {
	url    *url.URL
	cookie *cookie
	http   *http.Transport
}

// NewClient reads the files of cfg. It does not connect.
func NewClient(cfg Config) (*Client, error) {
	u, err := parseURL(cfg)
	if err != nil {
		return nil, err
	}
	c := &Client{url: u, cookie: &cookie{path: cfg.CookieFile}, http: &http.Transport{IdleConnTimeout: 10 * time.Second}}
	if cfg.CertFile != "" {
		text, err := input.ReadFile(cfg.CertFile, maxCertFile)
		if err != nil {
			return nil, usage("--rpc-cert: "+err.Error(), "")
		}
		c.http.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !c.http.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, usage("--rpc-cert: the file has no certificate in PEM format", "btcd writes its certificate to rpc.cert")
		}
	}
	return c, c.cookie.read()
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func usage(detail, hint string) error { return newError(BadConfig, nil, detail, hint) }

// parseURL never quotes the URL in an error, because it may hold a password.
func parseURL(cfg Config) (*url.URL, error) {
	text := strings.TrimSpace(cfg.URL)
	switch {
	case strings.Contains(text, "@"):
		return nil, usage("--rpc must not contain credentials, because other users can see a command line",
			"put user:password into a file, and name it with --rpc-cookie")
	case strings.Contains(text, "://"):
	case cfg.CertFile != "":
		text = "https://" + text
	default:
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, usage("--rpc must be a URL such as http://127.0.0.1:18443", "")
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme == "http" && !cfg.Plaintext && !ip.IsLoopback() && !strings.EqualFold(u.Hostname(), "localhost") {
		return nil, usage("http would send the password to "+u.Host+" unencrypted",
			"use https or a tunnel to 127.0.0.1; on a network that you trust, add --rpc-plaintext")
	}
	return u, nil
}

// rpcError is an error that the Bitcoin node has returned.
type rpcError struct {
	Code    int
	Message string
}

func (e *rpcError) Error() string { return fmt.Sprintf("%.200q (code %d)", e.Message, e.Code) }

// call is await with a time limit.
func (c *Client) call(ctx context.Context, result any, method string, params ...any) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := c.await(limited, result, method, params...)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return c.unreachable(fmt.Sprintf("no reply to %s within %v", method, callTimeout), "")
	}
	return err
}

// await calls a method and decodes its result.
func (c *Client) await(ctx context.Context, result any, method string, params ...any) error {
	status, body, err := c.post(ctx, map[string]any{"jsonrpc": "1.0", "id": 1, "method": method, "params": append([]any{}, params...)})
	var reply struct {
		Result json.RawMessage
		Error  *rpcError
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return c.unreachable(err.Error(), "name the server's certificate with --rpc-cert; btcd writes it to rpc.cert")
	case err != nil:
		return c.unreachable(err.Error(), "check that it is running, and the port and scheme in --rpc")
	case status == http.StatusUnauthorized:
		return newError(Refused, nil, "the Bitcoin node at "+c.url.Host+" refused the user name or password",
			"the file of --rpc-cookie must hold the node's user:password")
	case status == http.StatusForbidden:
		return newError(Refused, nil, "the Bitcoin node at "+c.url.Host+" does not allow this client to call "+method,
			"check its settings rpcallowip and rpcwhitelist")
	case json.Unmarshal(body, &reply) != nil || reply.Result == nil && reply.Error == nil:
		return c.unreachable(fmt.Sprintf("the reply has HTTP status %d and is not JSON-RPC", status),
			"check the port in --rpc; btcd needs https unless it runs with --notls")
	case reply.Error != nil:
		return explain(method, reply.Error)
	}
	if err := json.Unmarshal(reply.Result, result); err != nil {
		return unsupported("cannot read the reply to %s: %v", method, err)
	}
	return nil
}

func (c *Client) post(ctx context.Context, request any) (status int, body []byte, err error) {
	if body, err = json.Marshal(request); err != nil {
		return 0, nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url.String(), bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.SetBasicAuth(c.cookie.current())
	resp, err := c.http.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxReply))
	return resp.StatusCode, body, err
}

func explain(method string, e *rpcError) error {
	switch e.Code {
	case codeDownloading, codeStarting:
		return syncing(e.Error())
	case codeNoPeers:
		return newError(Syncing, nil, "the Bitcoin node has no peers: "+e.Error(), "connect it to its network")
	case codeNoMethod:
		return unsupported("the Bitcoin node has no method %s", method)
	}
	return newError(Unreachable, e, fmt.Sprintf("the Bitcoin node refused %s: %v", method, e), "see its log")
}

func (c *Client) unreachable(cause, hint string) error {
	return newError(Unreachable, nil, "cannot reach the Bitcoin node at "+c.url.Host+": "+cause, hint)
}

func syncing(detail string) error {
	return newError(Syncing, nil, "the Bitcoin node is still syncing: "+detail,
		"wait until it has caught up; btcd also reports this if its newest block is more than a day old")
}

func unsupported(format string, args ...any) error {
	return newError(Unsupported, nil, fmt.Sprintf(format, args...), "")
}
