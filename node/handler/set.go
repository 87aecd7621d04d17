// This file starts, replaces and stops the handlers of a node.

package handler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/program"
)

// Set is the handlers of one node. Its methods are safe for concurrent use.
type Set struct {
	o        Options
	handlers atomic.Pointer[[]*handler]
	started  chan struct{}

	changing sync.Mutex     // serializes reloads, and the start and end of Run
	start    func(*handler) // runs a handler in the background; nil unless Run is running
}

// New checks the handlers and their programs, and registers the responders of the query handlers. Call Run for all other triggers.
func New(configs []Config, o Options) (*Set, error) {
	s := &Set{o: o, started: make(chan struct{})}
	s.handlers.Store(new([]*handler))
	if err := s.check(configs, o.Topics); err != nil {
		return nil, err
	}
	if _, err := s.replace(configs); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Set) all() []*handler { return *s.handlers.Load() }

func (s *Set) check(configs []Config, topics []string) error {
	if faults := Check(configs, topics, s.o.Trusted); len(faults) > 0 {
		return fmt.Errorf("%s = %s: %s", faults[0].Field, faults[0].Value, faults[0].Want)
	}
	for i, c := range configs {
		if err := program.Find(c.Command[0], s.o.DataDir); err != nil {
			return fmt.Errorf("handler[%d].command: %w", i+1, err)
		}
	}
	return nil
}

// Run runs the handlers until ctx ends or the replica stops. It then stops the programs that are running, waits for them, and returns
// the error of ctx or replica.ErrStopped. Without handlers it returns nil at once, unless Options.Reloadable is set. Call it once.
func (s *Set) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	s.changing.Lock()
	s.start = func(h *handler) {
		own, cancel := context.WithCancel(ctx)
		h.cancel = cancel
		g.Go(func() error {
			defer cancel()
			if err := h.followWhileJoined(own, sync.OnceFunc(func() { close(h.started) })); own.Err() == nil {
				return err
			}
			return nil
		})
	}
	s.startAll(s.all())
	s.changing.Unlock()
	if close(s.started); len(s.all()) == 0 && !s.o.Reloadable {
		return nil
	}
	<-ctx.Done()
	s.changing.Lock()
	s.start = nil
	s.changing.Unlock()
	return cmp.Or(g.Wait(), ctx.Err())
}

// startAll returns once the handlers have fixed their starting points.
func (s *Set) startAll(handlers []*handler) {
	for _, h := range handlers {
		s.start(h)
	}
	for _, h := range handlers {
		<-h.started
	}
}

// Started returns a channel that is closed once every handler has fixed its starting point. What happens after that triggers them.
func (s *Set) Started() <-chan struct{} { return s.started }

// PrepareReload checks other handlers as New does, with topics in place of Options.Topics, and returns a function that applies them.
// It needs Options.Reloadable. A handler with the same name, trigger and topic keeps its position, its counters and its running
// program. One that is removed is stopped as at the end of Run.
//
// apply waits until Run has started the handlers. It fails if Run has ended, or if a query has another responder; the other
// handlers are then still applied.
func (s *Set) PrepareReload(configs []Config, topics []string) (apply func() error, err error) {
	if !s.o.Reloadable {
		return nil, errors.New("the handlers were created without Options.Reloadable")
	}
	if err := s.check(configs, topics); err != nil {
		return nil, err
	}
	return func() error {
		<-s.started
		s.changing.Lock()
		defer s.changing.Unlock()
		if s.start == nil {
			return replica.ErrStopped
		}
		added, err := s.replace(configs)
		s.startAll(added)
		return err
	}, nil
}

// replace stops the handlers that configs lacks and reconfigures the others. It returns the new ones, which are not running yet.
func (s *Set) replace(configs []Config) (added []*handler, err error) {
	var next []*handler
	for _, c := range configs {
		h := newHandler(c, s.o)
		if i := slices.IndexFunc(s.all(), h.same); i >= 0 {
			s.all()[i].settings.Store(h.settings.Load())
			h = s.all()[i]
		} else {
			added = append(added, h)
		}
		next = append(next, h)
	}
	var stopping sync.WaitGroup
	for _, h := range s.all() {
		if !slices.Contains(next, h) {
			stopping.Go(h.stop)
		}
	}
	stopping.Wait()
	for _, h := range added {
		if refused := h.register(); refused != nil {
			err, next = errors.Join(err, refused), slices.DeleteFunc(next, h.same)
		}
	}
	s.handlers.Store(&next)
	return added, err
}

// Statuses returns the status of each handler, in the order of the configuration.
func (s *Set) Statuses() []Status {
	var all []Status
	for _, h := range s.all() {
		h.mu.Lock()
		status := h.status
		h.mu.Unlock()
		status.Config = h.settings.Load().Config
		status.Command, status.From = slices.Clone(status.Command), slices.Clone(status.From)
		status.Waiting += h.queue.len()
		if b := h.backlog.Load(); b != nil {
			status.Waiting += b.len()
		}
		all = append(all, status)
	}
	return all
}
