package logging

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const (
	// logLimitWindow and logLimitBurst allow logLimitBurst messages of each kind per logLimitWindow. A healthy idle node logs a few
	// messages per hour, but any peer of an open network can trigger thousands per second.
	logLimitWindow = time.Minute
	logLimitBurst  = 30
	// logLimitKinds bounds the number of kinds that are tracked. Most messages are constants.
	logLimitKinds = 256
)

// Limiter keeps repeated messages from filling the disk. The zero value is ready to use and safe for concurrent use.
type Limiter struct {
	mu    sync.Mutex
	kinds map[string]*logCounts
}

// logCounts counts one kind of message in the window that started at began.
type logCounts struct {
	began   time.Time
	written int
	leftOut int // messages suppressed since the last one written
}

// Allow reports whether a message of this kind may be written at now, and how many were suppressed before it.
func (s *Limiter) Allow(kind string, now time.Time) (ok bool, leftOut int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kinds[kind]
	if k == nil {
		if s.kinds == nil || len(s.kinds) >= logLimitKinds {
			s.kinds = map[string]*logCounts{}
		}
		k = &logCounts{began: now}
		s.kinds[kind] = k
	}
	if now.Sub(k.began) >= logLimitWindow {
		k.began, k.written = now, 0
	}
	if k.written >= logLimitBurst {
		k.leftOut++
		return false, 0
	}
	k.written++
	leftOut, k.leftOut = k.leftOut, 0
	return true, leftOut
}

// limitHandler suppresses log lines that repeat too often, and adds their count to the next line of the same kind.
type limitHandler struct {
	slog.Handler
	limiter *Limiter
}

func (h limitHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == replica.AccessLogMessage { // an audit needs every line, and only an authority's decisions cause one
		return h.Handler.Handle(ctx, r)
	}
	ok, leftOut := h.limiter.Allow(r.Message, r.Time)
	if !ok {
		return nil
	}
	if leftOut > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("like_it_left_out", leftOut))
	}
	return h.Handler.Handle(ctx, r)
}

func (h limitHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return limitHandler{h.Handler.WithAttrs(attrs), h.limiter}
}

func (h limitHandler) WithGroup(name string) slog.Handler {
	return limitHandler{h.Handler.WithGroup(name), h.limiter}
}
