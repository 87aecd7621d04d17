package client

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/node/internal/locate"
)

// Error is a refused or failed request.
type Error struct {
	// Code is a slug that 'p2pnode errors' lists, such as not-found. It does not change between releases. It is
	// api-not-running if the node cannot be reached; a write may then have taken effect or not.
	Code   string
	Detail string // what went wrong
	Hint   string // how to fix it; may be empty

	cause error
}

// Error returns the detail and the hint.
func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Detail
	}
	return e.Detail + " (hint: " + e.Hint + ")"
}

// Unwrap returns the cause, such as the error of the connection, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Code returns the code of the [*Error] in err, or "" if there is none.
func Code(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

func newError(code string, cause error, detail, hint string) *Error {
	return &Error{Code: code, Detail: detail, Hint: hint, cause: cause}
}

// publicError converts any error to an *Error, except nil and that of a context.
func publicError(err error) error {
	err = locate.Convert(err, newError)
	e, ok := errors.AsType[*apiclient.Error](err)
	switch {
	case err == nil, Code(err) != "", err == context.Canceled, err == context.DeadlineExceeded:
		return err
	case !ok:
		return newError(apiclient.CodeInternal, err, err.Error(), "")
	case e.BadAddr:
		return newError(e.Code, e, "API address "+e.Addr+": "+e.Detail, e.Hint)
	case e.Code == apiclient.CodeNotRunning:
		return newError(e.Code, e, "no node answers at "+e.Addr+": "+e.Detail,
			"start it with 'p2pnode run', or select another node with P2PNODE_HOME or P2PNODE_API")
	}
	return newError(e.Code, e, e.Detail, e.Hint)
}

// nodeGone reports whether err may end once the node has restarted.
func nodeGone(err error) bool {
	e, ok := errors.AsType[*apiclient.Error](err)
	return ok && apiclient.Transient(e.Code, e.Status)
}
