package dashboard

// This file holds the event stream that feeds a page. types.d.ts describes the events from the page's side.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// These values are guesses.
const (
	maxStreams   = 16               // open pages; each one queries the nodes by itself
	refresh      = time.Second      // shortest pause between two polls of a node
	maxRefresh   = 5 * time.Second  // longest pause, if the polls are slow
	pollTimeout  = 5 * time.Second  // for one poll of the viewed node
	writeTimeout = 30 * time.Second // for a page to accept one event
)

type event struct {
	name string
	data any
}

// feed collects the events for one page.
type feed struct {
	server *Server
	topic  string
	events chan event
	wrote  chan struct{} // signals that a key has changed; holds one element
	tasks  sync.WaitGroup
}

// stream sends server-sent events until the page closes. Every poll sends complete data, so a page that reconnects needs no
// replay. To view another node or topic, the page opens a new stream.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) {
	select {
	case s.streams <- struct{}{}:
		defer func() { <-s.streams }()
	default:
		writeJSON(w, http.StatusTooManyRequests, failure{fmt.Sprintf("%d pages are open already.", maxStreams), "Close one of them."})
		return
	}
	q := r.URL.Query()
	c, release, err := s.client(q.Get("node"), q.Get("topic"))
	if err != nil {
		writeJSON(w, http.StatusNotFound, failureOf(err))
		return
	}
	defer release()
	f := &feed{server: s, topic: q.Get("topic"), events: make(chan event, 1024), wrote: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(r.Context())
	defer f.tasks.Wait()
	defer cancel()
	f.tasks.Go(func() { f.pollView(ctx, c) })
	f.tasks.Go(func() { f.watchMembers(ctx, c) })
	if s.cfg.Testnet != nil {
		f.tasks.Go(func() { f.pollTestnet(ctx) })
	} else {
		f.tasks.Go(func() { f.watchState(ctx, c) })
		f.tasks.Go(func() { f.askMembers(ctx, c) })
	}
	f.writeTo(ctx, w)
}

// writeTo returns when ctx ends or a write fails.
func (f *feed) writeTo(ctx context.Context, w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	rc := http.NewResponseController(w)
	for {
		if len(f.events) == 0 && rc.Flush() != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case e := <-f.events:
			data, err := json.Marshal(e.data)
			if err != nil || rc.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil {
				return
			}
			if _, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", e.name, data); err != nil {
				return
			}
		}
	}
}

func (f *feed) send(ctx context.Context, name string, data any) {
	select {
	case f.events <- event{name, data}:
	case <-ctx.Done():
	}
}

// poll calls once until ctx ends. It pauses longer after a slow call, to limit the load on the nodes. An action ends the pause.
func (f *feed) poll(ctx context.Context, once func()) {
	for ctx.Err() == nil {
		began, acted := time.Now(), f.server.nextAction()
		once()
		pause(ctx, min(max(refresh, 4*time.Since(began)), maxRefresh), acted)
	}
}

// pause returns after d, or earlier if ctx ends or wake is ready. wake may be nil.
func pause(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
}

// millis returns t in the unit of JavaScript's Date.now, with a fraction.
func millis(t time.Time) float64 { return float64(t.UnixMicro()) / 1000 }
