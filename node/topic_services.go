// This file holds the components that run once for each state topic.

package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	ringlive "github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// topicServices are the components of one topic.
type topicServices struct {
	name        string
	broadcaster *broadcastlive.Broadcaster
	consumers   *Consumers
	rings       *ringlive.Rings
	aggregator  *aggregatelive.Aggregator
	pool        *worker.Pool
	workers     atomic.Pointer[[]nonce.Worker] // the live members that work on the topic's jobs

	stop chan struct{} // closed to end the components
	done chan struct{} // closed when they have ended
}

// topicSet holds the services of the topics that a node is on.
type topicSet struct {
	current    atomic.Pointer[[]*topicServices] // the default topic is first; the slice is replaced, never modified
	work       worker.Config                    // from workSettings; guarded by Node.reloading
	configured atomic.Pointer[[]string]         // NetworkConfig.Topics, as last loaded

	starts chan *topicServices // to runTopics
	ended  chan struct{}       // closed when runTopics takes no more

	mu      sync.Mutex // held while the counters of a topic move to retired
	retired metrics    // the counters of the topics that were left, so that the sums never fall
}

func (ts *topicSet) all() []*topicServices {
	if all := ts.current.Load(); all != nil {
		return *all
	}
	return nil
}

// Topics returns the state topics that the node is on. The first is the default topic.
func (n *Node) Topics() []string {
	var names []string
	for _, s := range n.topics.all() {
		names = append(names, s.name)
	}
	return names
}

// services returns the services of a topic, or of the default topic for "". The error is a *replica.UnknownTopicError.
func (n *Node) services(topic string) (*topicServices, error) {
	for _, s := range n.topics.all() {
		if s.name == cmp.Or(topic, n.cfg.Network.Topics[0]) {
			return s, nil
		}
	}
	return nil, &replica.UnknownTopicError{Topic: topic}
}

// makeTopics creates the services of the topics with which the replica starts.
func (n *Node) makeTopics() (err error) {
	if n.topics.work, err = n.workSettings(&n.cfg.Work); err != nil {
		return err
	}
	var all []*topicServices
	for _, name := range n.replica.Topics() {
		s, err := n.newServices(name)
		if err != nil {
			return err
		}
		all = append(all, s)
	}
	n.topics.current.Store(&all)
	n.topics.configured.Store(&n.cfg.Network.Topics)
	n.topics.starts, n.topics.ended = make(chan *topicServices), make(chan struct{})
	return nil
}

func (n *Node) newServices(topic string) (*topicServices, error) {
	s := &topicServices{name: topic, stop: make(chan struct{}), done: make(chan struct{})}
	return s, errors.Join(n.makeBroadcaster(s), n.makeRings(s), n.makeAggregator(s), n.makePool(s))
}

// runTopics runs the services of all topics until ctx ends or one of them fails.
func (n *Node) runTopics(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range n.topics.all() {
		g.Go(func() error { return n.runServices(ctx, s) })
	}
	for {
		select {
		case s := <-n.topics.starts:
			g.Go(func() error { return n.runServices(ctx, s) })
		case <-ctx.Done():
			close(n.topics.ended)
			return g.Wait()
		}
	}
}

func (n *Node) runServices(ctx context.Context, s *topicServices) error {
	defer close(s.done)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.broadcaster.Run(ctx) })
	g.Go(func() error { return s.rings.Run(ctx) })
	g.Go(func() error { return s.aggregator.Run(ctx) })
	g.Go(func() error { return n.work(ctx, s.pool) })
	select {
	case <-s.stop:
		cancel()
	case <-ctx.Done():
	}
	return g.Wait()
}

// startServices starts the services and handlers of a topic that the replica has joined.
func (n *Node) startServices(ctx context.Context, topic string) error {
	s, err := n.newServices(topic)
	if err != nil {
		return err
	}
	select {
	case n.topics.starts <- s:
	case <-n.topics.ended:
		return replica.ErrStopped
	}
	n.topics.current.Store(new(append(slices.Clone(n.topics.all()), s)))
	n.refreshWorkers(ctx)
	n.membersChanged() // in case that has overwritten a newer list
	n.handlers.SetJoined(topic, true)
	return nil
}

// stopServices ends the handlers and services of a topic, and waits for them.
func (n *Node) stopServices(ctx context.Context, s *topicServices) {
	n.handlers.SetJoined(s.name, false)
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	if err := s.pool.Release(ctx); err != nil {
		n.log.Warn("cannot release leases; other workers will take them over", "topic", s.name, "error", err)
	}
	n.topics.remove(s)
	close(s.stop)
	<-s.done
}

func (ts *topicSet) remove(s *topicServices) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.retired.addCounters(serviceMetrics(s))
	ts.current.Store(new(slices.DeleteFunc(slices.Clone(ts.all()), func(other *topicServices) bool { return other == s })))
}

// metrics returns the metrics of the services, summed over all topics.
func (ts *topicSet) metrics() metrics {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	m := serviceMetrics(ts.all()...)
	m.addCounters(ts.retired)
	return m
}

func serviceMetrics(all ...*topicServices) (m metrics) {
	m.broadcast(all)
	m.rings(all)
	m.aggregates(all)
	m.work(all)
	return m
}

// addCounters adds the counters among others to those with the same name and labels.
func (m *metrics) addCounters(others metrics) {
	for _, c := range others {
		if c.Kind != Counter {
			continue
		}
		if i := slices.IndexFunc(*m, func(own Metric) bool { return own.Name == c.Name && maps.Equal(own.Labels, c.Labels) }); i >= 0 {
			(*m)[i].Value += c.Value
		} else {
			*m = append(*m, c)
		}
	}
}

// hasLeft reports whether the node has left a topic, or is doing so. A report on all topics skips one that fails for that reason.
func (n *Node) hasLeft(topic string) bool {
	return topic != topicMembers && !slices.Contains(n.Topics(), topic)
}
