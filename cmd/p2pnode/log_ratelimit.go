package main

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// sparingEvery and sparingMost: of each kind so many messages are written in such a time. A healthy idle node writes a few an
	// hour; anybody in an open network can cause thousands a second.
	sparingEvery = time.Minute
	sparingMost  = 30
	// sparingKinds is how many kinds are told apart. Messages are constants, as a rule.
	sparingKinds = 256
)

// sparing keeps messages of one kind from filling a disk. The zero value is ready to use, concurrently.
type sparing struct {
	mu    sync.Mutex
	kinds map[string]*spared
}

// spared is what became of one kind of message since began.
type spared struct {
	began   time.Time
	written int
	leftOut int // since the last one that was written
}

// allow says whether a message of that kind is to be written at now, and how many were left out before it.
func (s *sparing) allow(kind string, now time.Time) (ok bool, leftOut int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kinds[kind]
	if k == nil {
		if s.kinds == nil || len(s.kinds) >= sparingKinds {
			s.kinds = map[string]*spared{}
		}
		k = &spared{began: now}
		s.kinds[kind] = k
	}
	if now.Sub(k.began) >= sparingEvery {
		k.began, k.written = now, 0
	}
	if k.written >= sparingMost {
		k.leftOut++
		return false, 0
	}
	k.written++
	leftOut, k.leftOut = k.leftOut, 0
	return true, leftOut
}

// sparingHandler leaves out log lines that repeat too often, and says in the next one how many.
type sparingHandler struct {
	slog.Handler
	sparing *sparing
}

func (h sparingHandler) Handle(ctx context.Context, r slog.Record) error {
	ok, leftOut := h.sparing.allow(r.Message, r.Time)
	if !ok {
		return nil
	}
	if leftOut > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("like_it_left_out", leftOut))
	}
	return h.Handler.Handle(ctx, r)
}

func (h sparingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return sparingHandler{h.Handler.WithAttrs(attrs), h.sparing}
}

func (h sparingHandler) WithGroup(name string) slog.Handler {
	return sparingHandler{h.Handler.WithGroup(name), h.sparing}
}
