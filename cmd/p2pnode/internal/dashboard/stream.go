package dashboard

// This file holds the event stream that feeds a page. types.d.ts describes the events from the page's side.

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/p2pnode/p2pnode/node/api"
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
	Name string `json:"name"`
	Data any    `json:"data"`
}

// feed collects the events for one page.
type feed struct {
	server *Server
	node   string // the viewed node of a testnet
	topic  string
	whole  []string // the lists that the page shows in full: jobs, rings
	events chan event
	wrote  chan struct{} // signals that a key has changed; holds one element
	tasks  sync.WaitGroup
}

// stream sends events until the page closes. Every poll sends complete data, so a page that reconnects needs no
// replay. To view another node or topic, the page opens a new stream.
//
// The stream is a WebSocket because a browser makes at most six HTTP connections to a host, for all of its tabs: with six streams of
// server-sent events, every other request would wait. A page cannot read why a WebSocket was refused, so it asks with a plain request.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) {
	select {
	case s.streams <- struct{}{}:
		defer func() { <-s.streams }()
	default:
		writeJSON(w, http.StatusTooManyRequests, failure{fmt.Sprintf("%d pages are open already.", maxStreams), "Close one of them."})
		return
	}
	if !websocket.IsWebSocketUpgrade(r) {
		writeJSON(w, http.StatusOK, struct{}{})
		return
	}
	conn, err := new(websocket.Upgrader).Upgrade(w, r, nil)
	if err != nil {
		return // Upgrade has responded
	}
	q := r.URL.Query()
	f := &feed{
		server: s, node: q.Get("node"), topic: q.Get("topic"), whole: strings.Split(q.Get("whole"), ","),
		events: make(chan event, 1024), wrote: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer f.tasks.Wait()
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	f.tasks.Go(func() {
		_, _, _ = conn.NextReader() // the page sends nothing, so this returns when it closes
		cancel()
	})
	f.tasks.Go(func() { f.pollView(ctx) })
	f.tasks.Go(func() { f.watchMembers(ctx) })
	if s.cfg.Testnet != nil {
		f.tasks.Go(func() { f.pollTestnet(ctx) })
	} else {
		f.tasks.Go(func() { _ = f.withViewed(func(c *api.Client) { f.watchState(ctx, c) }) })
		f.tasks.Go(func() { _ = f.withViewed(func(c *api.Client) { f.askMembers(ctx, c) }) })
	}
	f.writeTo(ctx, conn)
}

// withViewed calls use with a client of the viewed node. It fails only in a testnet, which may be down or lack that node.
func (f *feed) withViewed(use func(*api.Client)) error {
	c, release, err := f.server.client(f.node, f.topic)
	if err != nil {
		return err
	}
	defer release()
	use(c)
	return nil
}

// writeTo returns when ctx ends or a write fails.
func (f *feed) writeTo(ctx context.Context, conn *websocket.Conn) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-f.events:
			if conn.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil || conn.WriteJSON(e) != nil {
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
