package api

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"maps"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
)

const (
	// pingInterval is how often an idle stream sends a ping, so that proxies and clients know that it is alive.
	pingInterval = 15 * time.Second
	// writeTimeout ends a stream whose client accepts no data for this long, but tolerates a stall of several seconds.
	// A client that vanishes holds its stream until the socket buffers are full, plus this time. Guess.
	writeTimeout = time.Minute
)

const (
	eventStream = "text/event-stream"
	ndjson      = "application/x-ndjson"
)

// Ping is the data of a ping event.
type Ping struct {
	Time Time `json:"time"`
}

// Synced is the data of a synced event.
type Synced struct{}

// line is the NDJSON form of an event.
type line struct {
	Event string `json:"event"`
	ID    string `json:"id,omitempty"`
	Data  any    `json:"data"`
}

// sender writes events to one client, as server-sent events or, on request, as NDJSON.
type sender struct {
	w         http.ResponseWriter
	rc        *http.ResponseController
	ndjson    bool
	batch     bool // more events are likely to follow, so write does not flush
	unflushed bool
	written   uint64 // events

	resumed  string        // the request's Last-Event-ID
	number   uint64        // the latest ID of sendNext
	position func() string // if not nil, returns the ID for a ping
}

// send writes one event. An id of 0 is omitted. An error means that the client has disconnected.
func (s *sender) send(event string, id uint64, data any) error {
	return s.sendAt(event, numberID(id), data)
}

// numberID returns the text of a numeric event ID, or "" for 0.
func numberID(id uint64) string {
	if id == 0 {
		return ""
	}
	return strconv.FormatUint(id, 10)
}

// ping writes a ping. With an ID, it moves a reader's position past the events that were left out.
func (s *sender) ping(now time.Time) error {
	var id string
	if s.position != nil {
		id = s.position()
	}
	return s.sendAt(eventPing, id, Ping{Time: stamp(now)})
}

// sendAt is send for an ID of any form.
func (s *sender) sendAt(event, id string, data any) error {
	encoded, err := s.encode(event, id, data)
	if err != nil {
		return err
	}
	return s.write(encoded)
}

// encode returns one event in the reader's format.
func (s *sender) encode(event, id string, data any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b) // writes exactly one line feed, at the end
	encoder.SetEscapeHTML(false)
	if s.ndjson {
		if err := encoder.Encode(line{event, id, data}); err != nil {
			return nil, err
		}
	} else {
		if id != "" {
			b.WriteString("id: " + id + "\n")
		}
		b.WriteString("event: " + event + "\ndata: ")
		if err := encoder.Encode(data); err != nil {
			return nil, err
		}
		b.WriteByte('\n')
	}
	return b.Bytes(), nil
}

// write sends an encoded event.
func (s *sender) write(encoded []byte) error {
	if err := s.rc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if _, err := s.w.Write(encoded); err != nil {
		return err
	}
	s.unflushed = true
	s.written++
	return s.flush()
}

// flush passes what was written to the connection, unless more is about to follow.
func (s *sender) flush() error {
	if s.batch || !s.unflushed {
		return nil
	}
	s.unflushed = false
	return s.rc.Flush()
}

// openStream sends the response headers of a stream and returns its sender.
func openStream(ctx huma.Context) *sender {
	r, w := humago.Unwrap(ctx)
	s := &sender{w: w, rc: http.NewResponseController(w), ndjson: wantsNDJSON(r.Header.Get("Accept")), resumed: r.Header.Get(lastEventID)}
	contentType := eventStream + "; charset=utf-8" // some clients would assume Latin-1
	if s.ndjson {
		contentType = ndjson
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering events
	w.WriteHeader(http.StatusOK)
	return s
}

func wantsNDJSON(accept string) bool {
	for part := range strings.SplitSeq(accept, ",") {
		switch mediaType, _, _ := mime.ParseMediaType(part); mediaType {
		case ndjson:
			return true
		case eventStream:
			return false
		}
	}
	return false
}

// item is a value or an error that pump has read from a sequence.
type item[T any] struct {
	value T
	err   error
}

// pump runs seq in a goroutine, so that its reader can wait for other things too. stop ends the goroutine and waits for it.
func pump[T any](ctx context.Context, seq func(context.Context) iter.Seq2[T, error]) (items <-chan item[T], stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ch := make(chan item[T])
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer close(ch)
		for v, err := range seq(ctx) {
			select {
			case ch <- item[T]{v, err}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ch, func() { cancel(); <-done }
}

// atMost throttles seq: it yields the newest item at most once per interval, and always yields the last one.
func atMost[T any](ctx context.Context, interval time.Duration, seq func(context.Context) iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		items, stop := pump(ctx, seq)
		defer stop()
		pause := time.NewTimer(interval)
		defer pause.Stop()
		var newest []T // holds at most one item
		quiet := false // less than interval has passed since the last yield
		for {
			select {
			case it, ok := <-items:
				if ok && it.err == nil {
					newest = append(newest[:0], it.value)
					break
				}
				if len(newest) > 0 && !yield(newest[0], nil) {
					return
				}
				if ok {
					yield(it.value, it.err)
				}
				return
			case <-pause.C:
				quiet = false
			}
			if quiet || len(newest) == 0 {
				continue
			}
			if !yield(newest[0], nil) {
				return
			}
			newest, quiet = newest[:0], true
			pause.Reset(interval)
		}
	}
}

// sendFailure ends a stream with an error event, which is lost if the client has disconnected.
func (s *Server) sendFailure(hc huma.Context, out *sender, err error) {
	e := *s.fail(err, "")
	r, _ := humago.Unwrap(hc)
	s.explainStop(&e, r)
	complete(&e, r)
	_ = out.send(eventError, 0, e)
}

// registerStream registers an operation that responds with a stream. prepare validates the request and returns the
// function that writes the stream; its error is sent as an ordinary response. events maps the stream's event names to
// their data types.
func registerStream[I any](api huma.API, op huma.Operation, events map[string]any,
	prepare func(ctx context.Context, in *I) (func(huma.Context), error),
) {
	op.Responses["200"] = &huma.Response{
		Description: "A stream of server-sent events that lasts until either side closes it. With Accept: application/x-ndjson, it is one " +
			"JSON object per line with the fields event, id and data.",
		Content: map[string]*huma.MediaType{eventStream: {Schema: eventSchema(api, events)}},
	}
	if op.Method == http.MethodGet {
		op.Parameters = append(op.Parameters, resumeParam())
	}
	route(api, op, func(ctx context.Context, in *I) (*huma.StreamResponse, error) {
		body, err := prepare(ctx, in)
		if err != nil {
			return nil, err
		}
		return &huma.StreamResponse{Body: body}, nil
	})
}

// eventSchema describes a stream as an array of events, as huma's package sse does.
func eventSchema(api huma.API, events map[string]any) *huma.Schema {
	all := map[string]any{eventPing: Ping{}, eventError: Error{}}
	maps.Copy(all, events)
	oneOf := make([]*huma.Schema, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		oneOf = append(oneOf, &huma.Schema{
			Title: "Event " + name,
			Type:  huma.TypeObject,
			Properties: map[string]*huma.Schema{
				"id":    {Type: huma.TypeString, Description: "event ID, for Last-Event-ID; its form depends on the stream"},
				"event": {Type: huma.TypeString, Extensions: map[string]any{"const": name}},
				"data":  api.OpenAPI().Components.Schemas.Schema(reflect.TypeOf(all[name]), true, name),
			},
			Required: []string{"event", "data"},
		})
	}
	return &huma.Schema{
		Type:        huma.TypeArray,
		Description: "each element is one server-sent event",
		Items:       &huma.Schema{OneOf: oneOf},
	}
}
