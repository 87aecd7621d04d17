package apiclient

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
)

// Slugs of package node, which this package cannot import.
const (
	CodeBadUsage   = "bad-usage"
	CodeInternal   = "internal"
	CodeNotRunning = "api-not-running"
	codeNotReady   = "not-ready"
	codeStopped    = "stopped"
	codeTimeout    = "timeout"
)

// Error is a failed request. Each client converts it to its own exported types.
type Error struct {
	Code, Detail, Hint string

	Addr    string // set if the address is unusable or unreachable
	BadAddr bool   // Detail says what is wrong with Addr
	Err     error  // the cause of CodeNotRunning or of a timeout
	Status  int    // the HTTP status, if there was a response
	Problem []byte // the node's problem details as JSON, if it sent any
}

func (e *Error) Error() string { return e.Detail }
func (e *Error) Unwrap() error { return e.Err }

func badAddr(addr, detail, hint string) error {
	return &Error{Code: CodeBadUsage, Detail: detail, Hint: hint, Addr: addr, BadAddr: true}
}

// unreachable returns the error for a failed connection.
func (c *Conn) unreachable(cause error) error {
	return &Error{Code: CodeNotRunning, Detail: cause.Error(), Addr: c.Addr, Err: cause}
}

// Failed returns the error for a request that broke off: that of its context, or else CodeNotRunning.
func (c *Conn) Failed(req *http.Request, err error) error {
	if ctxErr := req.Context().Err(); ctxErr != nil {
		return ctxErr
	}
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // without the URL, whose host means nothing on a unix socket
	}
	return c.unreachable(err)
}

// answerError returns the error for a response with an error status, which may come from a proxy or another program.
func answerError(resp *http.Response, body []byte) error {
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if e, ok := parseProblem(body); ok && mediaType == "application/problem+json" {
		return e
	}
	return &Error{
		Code: CodeInternal, Status: resp.StatusCode, Detail: fmt.Sprintf("the API answered %s: %.64s", resp.Status, body),
		Hint: "check that the address is the API of a p2pnode",
	}
}

// parseProblem decodes the problem details that a node sends, and reports whether they are valid.
func parseProblem(text []byte) (*Error, bool) {
	var p struct {
		Code, Detail, Hint string
		Status             int
		Errors             []struct{ Location, Message string }
	}
	if json.Unmarshal(text, &p) != nil || p.Code == "" {
		return nil, false
	}
	for _, fault := range p.Errors {
		p.Detail += "; " + fault.Location + ": " + fault.Message
	}
	return &Error{Code: p.Code, Detail: p.Detail, Hint: p.Hint, Status: p.Status, Problem: bytes.Clone(text)}, true
}

// Transient reports whether an error with this slug and HTTP status may end once the node has restarted.
func Transient(code string, status int) bool {
	if code == CodeInternal { // from a proxy in front of the node
		return status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
	}
	return code == CodeNotRunning || code == codeNotReady || code == codeStopped
}
