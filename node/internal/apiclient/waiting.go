package apiclient

// This file learns what a request waits for, so that a timeout can name it.

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync/atomic"
)

const (
	// PreferProcessing is the value of the header Prefer that asks for interim responses with WaitingHeader.
	PreferProcessing = "processing"
	// WaitingHeader names what a request waits for. It is empty when the wait has ended.
	WaitingHeader = "P2pnode-Waiting-For"
	// WaitingHint is the advice after such a wait has timed out.
	WaitingHint = "large requests take turns: repeat this one later, or split it into parts below 128 KiB"
)

// waiting holds the last WaitingHeader of a request.
type waiting struct{ what atomic.Value }

// follow returns req with a request for interim responses, if it can be one that waits.
func (w *waiting) follow(req *http.Request) *http.Request {
	if req.Method != http.MethodPost {
		return req
	}
	req.Header.Set("Prefer", PreferProcessing)
	return req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
			w.what.Store(header.Get(WaitingHeader))
			return nil
		},
	}))
}

// explain adds to a timeout what the request was waiting for. It returns other errors unchanged.
func (w *waiting) explain(err error) error {
	what, _ := w.what.Load().(string)
	if what == "" || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &Error{Code: codeTimeout, Detail: "timed out while waiting for " + what, Hint: WaitingHint, Err: err}
}
