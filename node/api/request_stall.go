package api

// This file ends requests whose clients have stopped sending.

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

// stallTimeout is how long a client may send nothing before the end of a request's body. A guess.
const stallTimeout = 30 * time.Second

// watchedBody is the body of a request. A read fails after stallTimeout; time between reads does not count.
type watchedBody struct {
	io.ReadCloser
	control *http.ResponseController
	http1   bool
	err     error // of the last read
}

// watchBodies gives each request that has a body a watchedBody.
func watchBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			b := &watchedBody{ReadCloser: r.Body, control: http.NewResponseController(w), http1: r.ProtoMajor == 1}
			b.pause()
			r.Body = b
		}
		next.ServeHTTP(w, r)
	})
}

func (b *watchedBody) Read(p []byte) (n int, err error) {
	if b.err != nil {
		return 0, b.err
	}
	b.setDeadline(time.Now().Add(stallTimeout))
	switch n, b.err = b.ReadCloser.Read(p); b.err {
	case nil:
		b.pause()
	case io.EOF:
		b.setDeadline(time.Time{}) // it would abort a request that waits
	}
	return n, b.err
}

// pause sets the deadline for the time between reads. In HTTP/1, it bounds the server's own read of what the handler leaves. In
// HTTP/2, it would end a body that waits for its turn.
func (b *watchedBody) pause() {
	if b.http1 {
		b.setDeadline(time.Now().Add(stallTimeout))
	} else {
		b.setDeadline(time.Time{})
	}
}

func (b *watchedBody) setDeadline(t time.Time) { _ = b.control.SetReadDeadline(t) } // fails only without a connection

// stallOf returns the error for a request whose body has stalled, or nil.
func stallOf(r *http.Request) *Error {
	if b, ok := r.Body.(*watchedBody); ok && errors.Is(b.err, os.ErrDeadlineExceeded) {
		return stalled()
	}
	return nil
}

func stalled() *Error {
	e := problem(node.CodeTimeout, fmt.Sprintf("the client sent nothing for %v before the end of its request", stallTimeout),
		"repeat the request; save slow input to a file first")
	e.Status = http.StatusRequestTimeout
	return e
}
