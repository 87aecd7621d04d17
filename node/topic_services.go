// This file holds the components that run once for each state topic.

package node

import (
	"cmp"
	"context"
	"errors"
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
}

// topicSet holds the services of the topics that a node is on.
type topicSet struct {
	current atomic.Pointer[[]*topicServices] // the default topic is first; the slice is replaced, never modified
	work    worker.Config                    // from workSettings; guarded by Node.reloading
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
	return nil
}

func (n *Node) newServices(topic string) (*topicServices, error) {
	s := &topicServices{name: topic}
	return s, errors.Join(n.makeBroadcaster(s), n.makeRings(s), n.makeAggregator(s), n.makePool(s))
}

// runTopics runs the services of all topics until ctx ends or one of them fails.
func (n *Node) runTopics(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range n.topics.all() {
		g.Go(func() error { return n.runServices(ctx, s) })
	}
	return g.Wait()
}

func (n *Node) runServices(ctx context.Context, s *topicServices) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.broadcaster.Run(ctx) })
	g.Go(func() error { return s.rings.Run(ctx) })
	g.Go(func() error { return s.aggregator.Run(ctx) })
	g.Go(func() error { return n.work(ctx, s.pool) })
	return g.Wait()
}
