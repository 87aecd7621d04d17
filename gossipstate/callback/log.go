// This file puts a Queue in front of a logger or a writer.

package callback

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"reflect"
)

// QueueLog returns a logger that passes its records to log through a queue, and that queue. log may be nil. A logger that already has
// a queue is returned as it is, so that nested components share one.
func QueueLog(log *slog.Logger) (*slog.Logger, *Queue) {
	if log == nil {
		return slog.New(slog.DiscardHandler), new(Queue)
	}
	if h, ok := log.Handler().(queuedHandler); ok {
		return log, h.queue
	}
	q := &Queue{Resumed: func(dropped uint64) { LogDropped(log, dropped) }}
	return slog.New(queuedHandler{Handler: log.Handler(), queue: q}), q
}

// LogDropped logs that a queue has dropped lines.
func LogDropped(log *slog.Logger, lines uint64) {
	log.Warn("lines of output were dropped, because they were not read in time", "lines", lines)
}

// Logger returns a logger for a handler that writes only to q.Writer, so that QueueLog adds no second queue.
func (q *Queue) Logger(h slog.Handler) *slog.Logger {
	return slog.New(queuedHandler{Handler: h, queue: q, queuesItself: true})
}

type queuedHandler struct {
	slog.Handler
	queue        *Queue
	queuesItself bool
}

func (h queuedHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.queuesItself {
		return h.Handler.Handle(ctx, r)
	}
	kept := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		kept.AddAttrs(slog.Attr{Key: a.Key, Value: detach(a.Value)})
	}
	h.queue.add(func() { _ = h.Handler.Handle(context.WithoutCancel(ctx), kept) }) // slog.Logger ignores the error too
	return nil
}

func (h queuedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

func (h queuedHandler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}

// detach resolves v, and copies it if it is a slice, which the caller may change before the record is written.
func detach(v slog.Value) slog.Value {
	if v = v.Resolve(); v.Kind() != slog.KindAny {
		return v
	}
	list := reflect.ValueOf(v.Any())
	if list.Kind() != reflect.Slice || list.Len() == 0 {
		return v
	}
	return slog.AnyValue(reflect.AppendSlice(reflect.Zero(list.Type()), list).Interface())
}

// Writer returns a writer that passes each write to w through q. It reports no errors.
func (q *Queue) Writer(w io.Writer) io.Writer { return queuedWriter{w, q} }

type queuedWriter struct {
	w     io.Writer
	queue *Queue
}

func (w queuedWriter) Write(p []byte) (int, error) {
	kept := bytes.Clone(p)
	w.queue.add(func() { _, _ = w.w.Write(kept) })
	return len(p), nil
}
