// Package topics joins and leaves state topics, and runs the services of each: events, rings, aggregates, workers and its history.
package topics

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	ringlive "github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/history"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

const (
	// Max is the number of topics that a node can be on.
	Max = 16
	// ReleaseTimeout limits the release of work leases (guess).
	ReleaseTimeout = 3 * time.Second
)

// Services are the components of one topic.
type Services struct {
	Name        string
	Broadcaster *broadcastlive.Broadcaster
	Rings       *ringlive.Rings
	Aggregator  *aggregatelive.Aggregator
	Pool        *worker.Pool

	workers atomic.Pointer[[]nonce.Worker] // the live members that work on the topic's jobs
	stop    chan struct{}                  // closed to end the components
	done    chan struct{}                  // closed when they have ended
}

// Config configures a Set.
type Config struct {
	Replica        *replica.Replica
	Dir            string // the data directory, or ""
	ConsensusTopic string // cannot be left; may be ""
	CatalogTopic   string // likewise
	Log            *slog.Logger

	Broadcast broadcastlive.Config // without Topic and TraceFile
	Estimates bool                 // see aggregatelive.Config
	Work      worker.Config        // without Self, Workers, Kinds and Logger
	History   *history.Service

	Ready     <-chan struct{}                 // closed once topics may change
	Joining   func(topic string) error        // called before the replica joins a topic
	SetJoined func(topic string, joined bool) // called after its services start, and before they stop
}

// Set holds the services of the topics that a node is on. Calls of Apply and SetWork must not overlap; the other methods are safe for
// concurrent use.
type Set struct {
	Config
	current    atomic.Pointer[[]*Services] // the default topic is first; the slice is replaced, never modified
	configured atomic.Pointer[[]string]
	live       atomic.Pointer[map[nonce.ID]bool] // the members that are alive or suspected
	down       atomic.Pointer[map[nonce.ID]bool] // the members that are known to have stopped
	expelled   atomic.Bool                       // the network refuses this node, which was a member

	starts  chan *Services // to runAll
	ended   chan struct{}  // closed when runAll takes no more
	changed chan struct{}  // see MembersChanged

	mu      sync.Mutex      // held while the counters of a topic move to retired
	retired feature.Metrics // the counters of the topics that were left, so that the sums never fall
}

// New creates the services of the topics with which the replica starts. configured is network.topics.
func New(cfg Config, configured []string) (*Set, error) {
	ts := &Set{Config: cfg, starts: make(chan *Services), ended: make(chan struct{}), changed: make(chan struct{}, 1)}
	var all []*Services
	for _, name := range ts.Replica.Topics() {
		s, err := ts.newServices(name)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	ts.current.Store(&all)
	ts.configured.Store(&configured)
	return ts, nil
}

// Feature returns the feature.
func (ts *Set) Feature() feature.Feature {
	run := func(ctx context.Context) error { return feature.RunAll(ctx, ts.runAll, ts.followMembers) }
	return feature.Feature{Run: run, Leave: ts.leave, Metrics: ts.metrics}
}

// All returns the services of all topics, the default topic first. It returns nil if ts is nil.
func (ts *Set) All() []*Services {
	if ts == nil {
		return nil
	}
	return *ts.current.Load()
}

// Names returns the topics in the order of All.
func (ts *Set) Names() []string {
	var names []string
	for _, s := range ts.All() {
		names = append(names, s.Name)
	}
	return names
}

// Configured returns network.topics as last loaded.
func (ts *Set) Configured() []string { return slices.Clone(*ts.configured.Load()) }

// Get returns the services of a topic, or of the default topic for "". If there is no such topic, their fields are nil and the error is
// a *replica.UnknownTopicError.
func (ts *Set) Get(topic string) (*Services, error) {
	for _, s := range ts.All() {
		if s.Name == topic || topic == "" {
			return s, nil
		}
	}
	return &Services{}, &replica.UnknownTopicError{Topic: topic}
}

// Each visits the named topics until one fails. It ignores those that the node has left meanwhile, or is leaving.
func (ts *Set) Each(names []string, visit func(name string, topic *replica.Topic) error) error {
	for _, name := range names {
		if topic, err := ts.Replica.Topic(name); err == nil {
			if err := visit(name, topic); err != nil && (name == wire.Members || slices.Contains(ts.Names(), name)) {
				return err
			}
		}
	}
	return nil
}

// sendersDir is the directory in the data directory that holds the live.Config.TraceFile of each topic.
const sendersDir = "event-senders"

func (ts *Set) newServices(topic string) (*Services, error) {
	s := &Services{Name: topic, stop: make(chan struct{}), done: make(chan struct{})}
	events, rings := ts.Broadcast, ringlive.DefaultConfig()
	if events.Topic, rings.Topic = topic, topic; ts.Dir != "" {
		events.TraceFile = filepath.Join(ts.Dir, sendersDir, topic+".json")
	}
	var eventsErr, ringsErr, err error
	s.Broadcaster, eventsErr = broadcastlive.New(ts.Replica, events)
	s.Rings, ringsErr = ringlive.New(ts.Replica, rings)
	s.Aggregator, err = aggregatelive.New(ts.Replica, aggregatelive.Config{Topic: topic, Estimates: ts.Estimates})
	return s, errors.Join(eventsErr, ringsErr, err, ts.makePool(s))
}

// runAll runs the services of all topics until ctx ends or one of them fails.
func (ts *Set) runAll(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range ts.All() {
		g.Go(func() error { return ts.runServices(ctx, s) })
	}
	for {
		select {
		case s := <-ts.starts:
			g.Go(func() error { return ts.runServices(ctx, s) })
		case <-ctx.Done():
			close(ts.ended)
			return g.Wait()
		}
	}
}

func (ts *Set) runServices(ctx context.Context, s *Services) error {
	defer close(s.done)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.Broadcaster.Run(ctx) })
	g.Go(func() error { return s.Rings.Run(ctx) })
	g.Go(func() error { return s.Aggregator.Run(ctx) })
	g.Go(func() error { return ts.runPool(ctx, s.Pool) })
	g.Go(func() error { ts.History.Run(ctx, s.Name); return nil })
	select {
	case <-s.stop:
		cancel()
	case <-ctx.Done():
	}
	return g.Wait()
}

// startServices starts the services and handlers of a topic that the replica has joined.
func (ts *Set) startServices(ctx context.Context, topic string) error {
	s, err := ts.newServices(topic)
	if err != nil {
		return err
	}
	select {
	case ts.starts <- s:
	case <-ts.ended:
		return replica.ErrStopped
	}
	ts.current.Store(new(append(slices.Clone(ts.All()), s)))
	ts.refreshWorkers(ctx)
	ts.MembersChanged() // in case that has overwritten a newer list
	ts.SetJoined(topic, true)
	return nil
}

// stopServices ends the handlers and services of a topic, and waits for them.
func (ts *Set) stopServices(ctx context.Context, s *Services) {
	ts.SetJoined(s.Name, false)
	ctx, cancel := context.WithTimeout(ctx, ReleaseTimeout)
	defer cancel()
	if err := s.Pool.Release(ctx); err != nil {
		ts.Log.Warn("cannot release leases; other workers will take them over", "topic", s.Name, "error", err)
	}
	ts.remove(s)
	close(s.stop)
	<-s.done
}

func (ts *Set) remove(s *Services) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.retired.AddCounters(serviceMetrics(s))
	ts.current.Store(new(slices.DeleteFunc(slices.Clone(ts.All()), func(other *Services) bool { return other == s })))
}

// leave releases the work leases, and stores the deferred changes of gauges so that those survive an orderly restart.
func (ts *Set) leave(ctx context.Context) {
	for _, s := range ts.All() {
		if err := s.Pool.Release(ctx); err != nil {
			ts.Log.Warn("cannot release leases; other workers will take them over once this node is declared dead", "topic", s.Name, "error", err)
		}
	}
	for _, s := range ts.All() {
		if err := feature.IgnoreShutdown(s.Aggregator.Flush(ctx)); err != nil {
			ts.Log.Warn("cannot store the latest changes of this node's gauges", "topic", s.Name, "error", err)
		}
	}
}
