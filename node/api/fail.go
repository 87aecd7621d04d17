package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// fail converts an error of the node to an API error. key is the key concerned, or "".
func (s *Server) fail(err error, key string) *Error {
	e := s.classify(err, key)
	e.Key = clip(key)
	return e
}

func (s *Server) classify(err error, key string) *Error {
	var (
		own      *Error
		coded    *node.Error
		addr     *bootstrap.AddrError
		badKey   *gossipstate.KeyError
		badName  *gossipstate.NameError
		tooLarge *gossipstate.ValueTooLargeError
		quota    *gossipstate.QuotaError
		conflict *replica.ConflictError
		topic    *replica.UnknownTopicError
		last     *replica.LastHolderError
		writer   *replica.NotAllowedError
	)
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &coded):
		e := problem(coded.Code, coded.Error(), coded.Hint)
		e.Lines = coded.Lines
		return e
	case groupProblem(err) != nil:
		return groupProblem(err)
	case errors.As(err, &addr):
		return problem(addr.Slug, strings.TrimPrefix(addr.Detail, "bootstrap "), addr.Hint)
	case errors.As(err, &badKey):
		return problem(node.CodeBadKey, fmt.Sprintf("key %q: %s", clip(badKey.Key), badKey.Reason), "")
	case errors.As(err, &badName):
		return invalidName(badName)
	case errors.As(err, &tooLarge):
		return valueTooLarge(fmt.Sprintf("value is %d bytes, the limit is %d", tooLarge.Size, tooLarge.Limit))
	case errors.As(err, &quota):
		return problem(node.CodeQuotaExceeded, quota.Error(), "delete keys that are no longer needed")
	case errors.As(err, &conflict):
		return versionConflict(conflict)
	case errors.As(err, &writer):
		return s.notAllowed(writer)
	case errors.As(err, &topic):
		return problem(node.CodeUnknownTopic, fmt.Sprintf("this node is not on topic %q", clip(topic.Topic)), joinHint(topic.Topic))
	case errors.As(err, &last):
		return problem(node.CodeLastHolder, last.Error(),
			fmt.Sprintf("join it on another running node first, or leave anyway with 'p2pnode topics leave %s --force'", last.Topic))
	case errors.Is(err, replica.ErrNotFound):
		return problem(node.CodeNotFound, fmt.Sprintf("no key %q", clip(key)), "p2pnode state ls")
	case errors.Is(err, replica.ErrRetiring):
		return problem(node.CodeNotAllowed, replica.ErrRetiring.Error(), "write on another node")
	case errors.Is(err, replica.ErrReservedKey):
		return problem(node.CodeReservedKey, replica.ErrReservedKey.Error(), "choose another topic")
	case errors.Is(err, replica.ErrIdentityConflict):
		return problem(node.CodeIdentityConflict, replica.ErrIdentityConflict.Error(),
			"stop the other node, or give this one a new identity with 'p2pnode init --new-identity'")
	case errors.Is(err, gossipstate.ErrClockExhausted):
		return problem(node.CodeClockExhausted, err.Error(), "use another key")
	case errors.Is(err, replica.ErrStopped), errors.Is(err, context.Canceled):
		return problem(node.CodeStopped, "the node is stopping or not running", "")
	case errors.Is(err, context.DeadlineExceeded):
		return problem(node.CodeTimeout, "the operation timed out", "")
	case errors.Is(err, replica.ErrNotStored), errno.Is(err, syscall.ENOSPC):
		return s.classify(node.StorageError(s.node.Info().Home, err), key)
	}
	s.cfg.Logger.Error("api: unexpected error", "key", clip(key), "error", err)
	return problem(node.CodeInternal, clip(err.Error()), "see the node's log for the full error")
}

func valueTooLarge(detail string) *Error {
	return problem(node.CodeValueTooLarge, detail, "store the data elsewhere and send its hash instead")
}

func versionConflict(c *replica.ConflictError) *Error {
	var detail string
	switch {
	case c.Have == 0:
		detail = fmt.Sprintf("%s does not exist, expected version %d", clip(c.Key), c.Want)
	case c.Want == c.Have:
		detail = fmt.Sprintf("%s is at version %d, but holds a different write than the ETag names", clip(c.Key), c.Have)
	case c.Want == 0:
		detail = fmt.Sprintf("%s is at version %d, expected it not to exist", clip(c.Key), c.Have)
	default:
		detail = fmt.Sprintf("%s is at version %d, expected %d", clip(c.Key), c.Have, c.Want)
	}
	e := problem(node.CodeVersionConflict, detail, "read it again, or write without a condition")
	have := Uint64(c.Have)
	e.Version = &have
	return e
}

// invalid returns a validation error for one parameter.
func invalid(location, value, message string) *Error {
	e := problem(node.CodeValidation, "the request is not valid", "")
	e.Errors = []Fault{{Location: location, Message: message, Value: clip(value)}}
	return e
}

// transformError converts huma's errors and this package's errors to the problem document that is sent.
func (s *Server) transformError(hc huma.Context, _ string, body any) (any, error) {
	r, _ := humago.Unwrap(hc)
	var e Error
	switch b := body.(type) {
	case *Error:
		e = *b
	case *huma.ErrorModel:
		e = *fromHuma(b, hc.Operation())
	default:
		return body, nil
	}
	s.explainReadOnly(&e)
	complete(&e, r)
	return &e, nil
}

// fromHuma converts an error that huma found before a handler ran. Its status is already chosen.
func fromHuma(m *huma.ErrorModel, op *huma.Operation) *Error {
	e := problem(codeOfStatus(m.Status), m.Detail, "see /openapi.json")
	switch m.Status {
	case http.StatusRequestTimeout:
		e = stalled()
	case http.StatusRequestEntityTooLarge:
		e = valueTooLarge(fmt.Sprintf("the body is larger than %d bytes", op.MaxBodyBytes))
	case http.StatusUnprocessableEntity, http.StatusBadRequest, http.StatusUnsupportedMediaType:
		e.Detail = "the request is not valid"
		if len(m.Errors) == 0 {
			e.Detail = m.Detail
		}
	}
	e.Status = m.Status
	for _, d := range m.Errors[:min(len(m.Errors), maxFaults)] {
		f := Fault{Location: input.Clip(d.Location, maxFault), Message: input.Clip(d.Message, maxFault)}
		if d.Value != nil {
			f.Value = clip(fmt.Sprint(d.Value))
		}
		e.Errors = append(e.Errors, f)
	}
	return e
}

func codeOfStatus(status int) string {
	switch status {
	case http.StatusBadRequest, http.StatusUnprocessableEntity:
		return node.CodeValidation
	case http.StatusNotAcceptable:
		return node.CodeNotAcceptable
	case http.StatusUnsupportedMediaType:
		return node.CodeUnsupportedMedia
	}
	return node.CodeInternal
}
