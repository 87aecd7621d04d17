// Package handler runs programs on broadcast events, queries, member changes and state changes.
//
// A handler runs its program once per trigger, one at a time and in order. The payload is the program's standard input; no shell is
// involved. A broadcast handler stores its position after each run, so it runs at least once for every retained event, across crashes
// and restarts. Other triggers are not stored. A run that fails is logged and counted, and is not repeated.
//
// A node creates its handlers from node.Config.Handlers. docs/handlers.md describes what a program receives.
package handler

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/program"
	"github.com/p2pnode/p2pnode/node/query"
)

// Options are the parts of a node that handlers use. All but Trusted and Logger are required.
type Options struct {
	Replica     *replica.Replica
	Topics      []string // the topics that handlers may name; the first is the default
	Queries     *query.Service
	Broadcaster func(topic string) (*live.Broadcaster, error)
	// DataDir is the absolute path of the programs' working directory. Cursors are stored in its subdirectory "handler-cursors".
	DataDir string
	// Trusted means that every member may trigger a handler whose From is empty.
	Trusted bool
	Logger  *slog.Logger // nil disables logging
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
	Dropped   uint64 // member and state triggers that were dropped because too many were waiting
	Gaps      uint64 // times that events or changes were lost before they reached the handler

	LastRun   time.Time // when the latest run ended; zero if there was none
	LastError string    // why that run failed, followed by the end of the program's output; "" if it succeeded
}

// Set is the handlers of one node. Its methods are safe for concurrent use.
type Set struct {
	handlers []*handler
	started  chan struct{}
}

// handler is one configured handler.
type handler struct {
	cfg     Config // with its defaults filled in
	o       Options
	log     *slog.Logger
	allowed map[peer.ID]bool // nil allows anybody
	turn    chan struct{}    // held by the query that is running
	queue   queue            // of member and state triggers

	switches     chan topicSwitch // see Set.SetJoined
	ended        chan struct{}    // closed when switches is no longer read
	shutdownWait time.Duration    // see program.Spec; only tests set it

	mu     sync.Mutex
	status Status
}

// New checks the handlers and their programs, and registers the responders of the query handlers. Call Run for all other triggers.
func New(configs []Config, o Options) (*Set, error) {
	if faults := Check(configs, o.Topics, o.Trusted); len(faults) > 0 {
		return nil, fmt.Errorf("%s = %s: %s", faults[0].Field, faults[0].Value, faults[0].Want)
	}
	s := &Set{started: make(chan struct{})}
	for i, c := range configs {
		if err := program.Find(c.Command[0], o.DataDir); err != nil {
			return nil, fmt.Errorf("handler[%d].command: %w", i+1, err)
		}
		s.handlers = append(s.handlers, newHandler(c, o))
	}
	for _, h := range s.handlers {
		if kind, name := h.cfg.trigger(); kind == onQuery {
			if _, err := o.Queries.Respond(name, h.answer); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// newHandler returns the handler of a valid Config.
func newHandler(c Config, o Options) *handler {
	c.Name, c.Timeout, c.Command, c.From = c.name(), cmp.Or(c.Timeout, DefaultTimeout), slices.Clone(c.Command), slices.Clone(c.From)
	if kind, _ := c.trigger(); kind == onBroadcast || kind == onState {
		c.Topic = cmp.Or(c.Topic, o.Topics[0])
	}
	h := &handler{o: o, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("handler", c.Name), turn: make(chan struct{}, 1)}
	h.queue.wake = make(chan struct{}, 1)
	h.switches, h.ended = make(chan topicSwitch), make(chan struct{})
	if slices.Contains(c.From, wildcard) || len(c.From) == 0 && o.Trusted {
		c.From = []string{wildcard}
	} else {
		h.allowed = map[peer.ID]bool{o.Replica.Host().ID(): true}
		for _, s := range c.From {
			id, _ := peer.Decode(s) // Check has decoded it
			h.allowed[id] = true
		}
	}
	h.cfg = c
	return h
}

// Run runs the handlers until ctx ends or the replica stops. It then stops the programs that are running, waits for them, and returns
// the error of ctx or replica.ErrStopped. Without handlers it returns nil at once. Call it once.
func (s *Set) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	var starting sync.WaitGroup
	for _, h := range s.handlers {
		starting.Add(1)
		started := sync.OnceFunc(starting.Done)
		g.Go(func() error {
			defer started()
			return h.followWhileJoined(ctx, started)
		})
		g.Go(func() error { return h.drain(ctx) })
	}
	starting.Wait()
	close(s.started)
	return g.Wait()
}

// Started returns a channel that is closed once every handler has fixed its starting point. What happens after that triggers them.
func (s *Set) Started() <-chan struct{} { return s.started }

// Statuses returns the status of each handler, in the order of the configuration.
func (s *Set) Statuses() []Status {
	var all []Status
	for _, h := range s.handlers {
		h.mu.Lock()
		status := h.status
		h.mu.Unlock()
		status.Config = h.cfg
		status.Command, status.From = slices.Clone(h.cfg.Command), slices.Clone(h.cfg.From)
		status.Waiting += h.queue.len()
		all = append(all, status)
	}
	return all
}

// update changes the status under its lock.
func (h *handler) update(f func(*Status)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.status)
}

// admit reports whether p may trigger the handler, and counts a refusal.
func (h *handler) admit(p peer.ID) bool {
	if h.allowed == nil || h.allowed[p] {
		return true
	}
	h.update(func(s *Status) { s.Denied++ })
	h.log.Debug("a peer that is not listed in the handler's from was ignored", "peer", p)
	return false
}

// gap counts and logs that triggers were lost.
func (h *handler) gap(attrs ...any) {
	h.update(func(s *Status) { s.Gaps++ })
	h.log.Warn("a handler may have missed triggers", attrs...)
}
