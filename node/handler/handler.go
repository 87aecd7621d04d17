// Package handler runs programs on broadcast events, queries, member changes and state changes.
//
// A handler runs its program once per trigger, one at a time and in order. The payload is the program's standard input; no shell is
// involved. A broadcast handler stores its position after each run, so it runs at least once for every retained event, across crashes
// and restarts. A state handler stores a hash of each value, and runs for the keys that differ. A run that fails is logged and
// counted, and is not repeated; one that could not start is.
//
// A node creates its handlers from node.Config.Handlers. docs/handlers.md describes what a program receives.
package handler

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/query"
)

// Options are the parts of a node that handlers use. Those up to DataDir are required.
type Options struct {
	Replica     *replica.Replica
	Topics      []string // the topics that handlers may name; the first is the default
	Queries     *query.Service
	Broadcaster func(topic string) (*live.Broadcaster, error)
	// DataDir is the absolute path of the programs' working directory. Positions are stored in its subdirectories "handler-cursors"
	// and "handler-journals".
	DataDir string
	// Trusted means that every member may trigger a handler whose From is empty.
	Trusted bool
	Logger  *slog.Logger // nil disables logging
	// Tags returns the node's present tags, for events that are aimed at some members. If it is nil, the node has none.
	Tags func() map[string]string
	// Reloadable allows Set.PrepareReload.
	Reloadable bool
}

// Status is a handler's configuration, and what it has done since the node started.
type Status struct {
	// Config has its defaults filled in. From is ["*"] if anybody may trigger the handler, and empty if only this node may.
	Config

	Running bool // its program is running now
	Waiting int  // triggers that wait for it; the backlog of a broadcast handler stays in the state and is not counted

	Succeeded uint64 // runs that exited with status 0
	Failed    uint64 // runs that could not start, exited with another status, or gave too large an answer
	TimedOut  uint64 // runs that were stopped at the handler's or the asker's timeout
	Denied    uint64 // triggers from peers that From does not allow
	Dropped   uint64 // member triggers that were dropped because too many were waiting
	Gaps      uint64 // times that events or changes were lost before they reached the handler

	LastRun   time.Time // when the latest run ended; zero if there was none
	LastError string    // why that run failed, followed by the end of the program's output; "" if it succeeded

	Abandoned     uint64 // triggers that were given up, usually because their runs kept being interrupted
	LastAbandoned string // the latest of them, and the cause
}

// handler is one configured handler.
type handler struct {
	cfg      Config // only Name, On and Topic, which never change
	settings atomic.Pointer[settings]
	o        Options
	log      *slog.Logger
	turn     chan struct{}           // held by the query that is running
	queue    queue                   // of member triggers
	backlog  atomic.Pointer[backlog] // of a state handler that is running

	backoff       time.Duration // the latest pause of runWithBackoff
	interruptions int           // maxInterruptions, except in tests

	started    chan struct{} // closed when the handler has fixed its first starting point
	cancel     context.CancelFunc
	unregister func() // of a query handler

	switches     chan topicSwitch // see Set.SetJoined
	ended        chan struct{}    // closed when switches is no longer read
	shutdownWait time.Duration    // see program.Spec; only tests set it

	mu     sync.Mutex
	status Status
}

// settings are what a reload replaces.
type settings struct {
	Config                   // with its defaults filled in
	allowed map[peer.ID]bool // nil allows anybody
}

// newHandler returns the handler of a valid Config.
func newHandler(c Config, o Options) *handler {
	c.Name, c.Timeout, c.Command, c.From = c.name(), cmp.Or(c.Timeout, defaultTimeout), slices.Clone(c.Command), slices.Clone(c.From)
	if kind, _ := c.trigger(); kind == onBroadcast || kind == onState {
		c.Topic = cmp.Or(c.Topic, o.Topics[0])
	}
	h := &handler{o: o, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("handler", c.Name), turn: make(chan struct{}, 1)}
	h.queue.wake = make(chan struct{}, 1)
	h.switches, h.ended = make(chan topicSwitch), make(chan struct{})
	h.started, h.interruptions = make(chan struct{}), maxInterruptions
	var allowed map[peer.ID]bool
	if slices.Contains(c.From, wildcard) || len(c.From) == 0 && o.Trusted {
		c.From = []string{wildcard}
	} else {
		allowed = map[peer.ID]bool{o.Replica.Host().ID(): true}
		for _, s := range c.From {
			id, _ := peer.Decode(s) // Check has decoded it
			allowed[id] = true
		}
	}
	h.cfg = Config{Name: c.Name, On: c.On, Topic: c.Topic}
	h.settings.Store(&settings{c, allowed})
	return h
}

// same reports whether a reload may turn one handler into the other.
func (h *handler) same(other *handler) bool {
	return h.cfg.Name == other.cfg.Name && h.cfg.On == other.cfg.On && h.cfg.Topic == other.cfg.Topic
}

// register makes a query handler answer its query.
func (h *handler) register() (err error) {
	if kind, name := h.cfg.trigger(); kind == onQuery {
		h.unregister, err = h.o.Queries.Respond(name, h.answer)
	}
	return err
}

// stop ends a handler that has been started. Queries that have reached it are still answered.
func (h *handler) stop() {
	if h.unregister != nil {
		h.unregister()
	}
	h.cancel()
	<-h.ended
}

// background runs f in a goroutine. stop ends its context and waits for it.
func background(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() { cancel(); running.Wait() }
}

// update changes the status under its lock.
func (h *handler) update(f func(*Status)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.status)
}

// allows reports whether p may trigger the handler.
func (h *handler) allows(p peer.ID) bool {
	allowed := h.settings.Load().allowed
	return allowed == nil || allowed[p]
}

// admit is allows, and counts a refusal.
func (h *handler) admit(p peer.ID) bool {
	ok := h.allows(p)
	if !ok {
		h.deny(p)
	}
	return ok
}

func (h *handler) deny(p peer.ID) {
	h.update(func(s *Status) { s.Denied++ })
	h.log.Debug("a peer that is not listed in the handler's from was ignored", "peer", p)
}

// gap counts and logs that triggers were lost.
func (h *handler) gap(attrs ...any) {
	h.update(func(s *Status) { s.Gaps++ })
	h.log.Warn("a handler may have missed triggers", attrs...)
}
