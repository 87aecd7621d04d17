package api

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

type contextKey int

const (
	connKey contextKey = iota
	uidKey
	requestIDKey
	rightsKey
)

// connContext stores the connection, and the user ID of its peer if known, in ctx.
func connContext(ctx context.Context, conn net.Conn) context.Context {
	ctx = context.WithValue(ctx, connKey, conn)
	if uid, ok := peerUID(conn); ok {
		return context.WithValue(ctx, uidKey, uid)
	}
	return ctx
}

// requestID returns the ID of the request that ctx belongs to.
func requestID(ctx context.Context) string {
	id, _ := ctx.Value(requestIDKey).(string)
	return id
}

// guard is the middleware for every request. It counts and logs the request, rejects it if refuse returns an error, and
// converts panics and the router's plain-text responses to problem documents.
func (s *Server) guard(next http.Handler, refuse func(*http.Request) *Error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.active.Add(1)
		defer s.active.Done()
		start := time.Now()
		id := rand.Text()
		r = r.WithContext(context.WithValue(r.Context(), requestIDKey, id))
		w.Header().Set("X-Request-Id", id)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		answer := &answerWriter{ResponseWriter: w, request: r}
		defer func() {
			if fault := recover(); fault != nil {
				s.panicked(answer, r, fault)
			}
			answer.finish()
			s.metrics.observe(r, answer.status, time.Since(start))
			s.logRequest(r, answer.status, time.Since(start))
		}()
		if refusal := refuse(r); refusal != nil {
			reject(answer, r, refusal)
			return
		}
		keepKey(r)
		next.ServeHTTP(answer, r)
	})
}

// reject answers with refusal and closes the connection, which a client without a token could otherwise hold open.
func reject(w http.ResponseWriter, r *http.Request, refusal *Error) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(refusedTimeout)) // fails only without a connection
	w.Header().Set("Connection", "close")
	if refusal.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeProblem(w, r, refusal)
}

// refuse returns an error if r has an unknown Host header, which may be a DNS rebinding attack, or is a cross-origin
// request.
func (s *Server) refuse(r *http.Request) *Error {
	host := (&url.URL{Host: r.Host}).Hostname()
	if !s.allowedHost(strings.ToLower(host)) {
		return problem(node.CodeUnknownHost, fmt.Sprintf("the Host header %q is not a name of this node", clip(host)),
			"use localhost, or a name in the node's certificate")
	}
	origin := r.Header.Get("Origin")
	foreign := r.Header.Get("Sec-Fetch-Site") == "cross-site"
	if origin != "" {
		u, err := url.Parse(origin)
		foreign = foreign || err != nil || u.Scheme != "http" && u.Scheme != "https" || !strings.EqualFold(u.Host, r.Host)
	}
	if foreign {
		return problem(node.CodeForeignOrigin, fmt.Sprintf("cross-origin requests from %q are not allowed", clip(origin)), "")
	}
	return nil
}

// probes are the paths that are served without a token at Config.Probes.
var probes = []string{"/metrics", "/livez", "/readyz"}

// refuseAllButProbes returns an error unless r is a GET of one of the probes.
func refuseAllButProbes(r *http.Request) *Error {
	if r.Method == http.MethodGet && slices.Contains(probes, r.URL.Path) {
		return nil
	}
	return problem(node.CodeNotFound, "this address serves only "+strings.Join(probes, ", "), "use the address of the API")
}

// keepKey escapes the key in r's path so that http.ServeMux does not clean it. Keys may contain empty, "." and ".."
// segments.
func keepKey(r *http.Request) {
	for _, prefix := range []string{stateKeys, proofKeys} {
		if key, ok := strings.CutPrefix(r.URL.Path, prefix); ok && key != "" {
			r.URL.RawPath = keyPath(prefix, key)
		}
	}
}

func (s *Server) panicked(w *answerWriter, r *http.Request, fault any) {
	if fault == http.ErrAbortHandler || r.Context().Err() != nil {
		return // the client has disconnected, and huma panics when it cannot write
	}
	s.cfg.Logger.Error("api request panicked", "method", r.Method, "path", clip(r.URL.Path),
		"request_id", requestID(r.Context()), "panic", fault, "stack", string(debug.Stack()))
	if w.status == 0 {
		writeProblem(w, r, problem(node.CodeInternal, "the node failed to handle this request",
			"search the node's log for the request_id"))
	}
}

func (s *Server) logRequest(r *http.Request, status int, took time.Duration) {
	if !s.cfg.Logger.Enabled(r.Context(), slog.LevelDebug) {
		return
	}
	attrs := []slog.Attr{
		slog.String("method", r.Method), slog.String("path", clip(r.URL.Path)), slog.Int("status", status),
		slog.Duration("took", took), slog.String("request_id", requestID(r.Context())),
	}
	if uid, ok := r.Context().Value(uidKey).(uint32); ok {
		attrs = append(attrs, slog.Uint64("uid", uint64(uid)))
	}
	s.cfg.Logger.LogAttrs(r.Context(), slog.LevelDebug, "api request", attrs...)
}

// writeProblem sends e as the response.
func writeProblem(w http.ResponseWriter, r *http.Request, e *Error) {
	complete(e, r)
	w.Header().Set("Content-Type", e.ContentType(""))
	w.WriteHeader(e.Status)
	if err := json.NewEncoder(w).Encode(e); err != nil {
		return // the client has disconnected
	}
}

// complete fills in what an Error says about its request, and bounds the texts that may quote it.
func complete(e *Error, r *http.Request) {
	e.Detail, e.Hint = input.Clip(e.Detail, maxMessage), input.Clip(e.Hint, maxMessage)
	e.Instance = clip(r.URL.Path)
	e.RequestID = requestID(r.Context())
}

// answerWriter records the status and suppresses the responses that http.ServeMux generates itself: plain text for an
// unknown path or method, and redirects to a canonical path. finish sends a problem document instead.
type answerWriter struct {
	http.ResponseWriter
	request *http.Request
	status  int
	held    bool
}

// WriteHeader implements http.ResponseWriter.
func (w *answerWriter) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	if status == http.StatusProcessing { // the final status follows
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.status = status
	limitResponse(w.ResponseWriter, w.request)
	plain := strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain")
	w.held = plain && (status == http.StatusNotFound || status == http.StatusMethodNotAllowed) ||
		status >= http.StatusMultipleChoices && status < http.StatusBadRequest
	if !w.held {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements io.Writer.
func (w *answerWriter) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if w.held {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController find the connection.
func (w *answerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// finish sends a problem document if the response was suppressed.
func (w *answerWriter) finish() {
	if !w.held {
		return
	}
	e := problem(node.CodeNotFound, fmt.Sprintf("the API has no path %s", clip(w.request.URL.Path)), "see /openapi.json")
	if w.status == http.StatusMethodNotAllowed {
		e = problem(node.CodeMethodNotAllowed,
			fmt.Sprintf("%s does not support the method %s", clip(w.request.URL.Path), clip(w.request.Method)), "see /openapi.json")
	}
	w.Header().Del("Location")
	w.status = e.Status
	writeProblem(w.ResponseWriter, w.request, e)
}

var _ interface{ Unwrap() http.ResponseWriter } = (*answerWriter)(nil)
