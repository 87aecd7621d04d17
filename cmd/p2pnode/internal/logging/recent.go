package logging

// This file keeps the node's recent log messages for debug bundles.

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/p2pnode/p2pnode/node/api"
)

// Limits of the recent log. Guesses: a healthy node logs a few messages an hour.
const (
	recentRecords = 500
	recentField   = 512 // characters of one field
)

// publicFields are the text fields of log messages that never hold a secret or users' data. A bundle leaves out all others, so a new
// field is private until it is listed here.
var publicFields = []string{
	"address", "addrs", "announced", "applied", "code", "confirmed", "err", "error", "failures", "file", "from", "group", "handler", "hint",
	"job", "listening", "needs_restart", "network", "owner", "peer", "reason", "state", "topic", "voters",
}

// Recent holds the latest messages. The zero value is ready to use and safe for concurrent use.
type Recent struct {
	mu sync.Mutex
	// lines has one JSON object on each line. As separate objects, the messages from a flood would keep many otherwise empty pages of
	// memory in use.
	lines bytes.Buffer
	count int
}

func (l *Recent) add(r api.LogRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if json.NewEncoder(&l.lines).Encode(r) != nil {
		return
	}
	if l.count++; l.count > recentRecords {
		l.lines.Next(bytes.IndexByte(l.lines.Bytes(), '\n') + 1)
		l.count--
	}
}

func (l *Recent) All() []api.LogRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	records := make([]api.LogRecord, 0, l.count)
	for line := range bytes.Lines(l.lines.Bytes()) {
		var r api.LogRecord
		if json.Unmarshal(line, &r) == nil {
			records = append(records, r)
		}
	}
	return records
}

// recording is a handler that also keeps the node's own messages of level info and above. Debug messages name keys and the
// libraries' messages can hold payloads.
type recording struct {
	slog.Handler
	log   *Recent
	attrs []slog.Attr
}

func (h recording) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo && slices.ContainsFunc(h.attrs, slog.String("logger", OwnLogger).Equal) {
		attrs := slices.Clone(h.attrs)
		r.Attrs(func(a slog.Attr) bool { attrs = append(attrs, a); return true })
		h.log.add(api.LogRecord{Time: api.Time{Time: r.Time}, Level: strings.ToLower(r.Level.String()), Message: r.Message, Fields: publicOf(attrs)})
	}
	return h.Handler.Handle(ctx, r)
}

func (h recording) WithAttrs(attrs []slog.Attr) slog.Handler {
	return recording{h.Handler.WithAttrs(attrs), h.log, slices.Concat(h.attrs, attrs)}
}

func (h recording) WithGroup(name string) slog.Handler {
	return recording{h.Handler.WithGroup(name), h.log, h.attrs}
}

// publicOf returns the numbers and the publicFields among attrs. A message about a key or a job keeps only the job and the topic,
// since its error or its numbers may quote the data.
func publicOf(attrs []slog.Attr) map[string]string {
	aboutData := slices.ContainsFunc(attrs, func(a slog.Attr) bool { return a.Key == "key" || a.Key == "job" })
	fields := map[string]string{}
	for _, a := range attrs {
		value := a.Value.Resolve()
		text := slices.Contains([]slog.Kind{slog.KindString, slog.KindAny, slog.KindGroup}, value.Kind())
		if a.Key == "job" || a.Key == "topic" || !aboutData && (!text || slices.Contains(publicFields, a.Key)) {
			fields[a.Key] = fmt.Sprintf("%.*s", recentField, value)
		}
	}
	return fields
}
