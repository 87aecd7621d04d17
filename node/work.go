// This file holds the worker pools and their adapter to the replicated state.

package node

import (
	"context"
	"errors"
	"iter"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

func (n *Node) makePool(s *topicServices) error {
	self, err := replica.OwnerOf(n.host.ID())
	if err != nil {
		return err
	}
	topic, err := n.replica.Topic(s.name)
	if err != nil {
		return err
	}
	cfg := n.topics.work
	cfg.Self, cfg.Workers, cfg.Kinds, cfg.Logger = nonce.ID(self), s.liveWorkers, workKinds(), n.log
	s.pool, err = worker.New(cfg, &workState{topic: topic, self: n.host.ID()})
	return err
}

// workSettings returns the part of a pool's configuration that comes from c, and that a reload can change.
func (n *Node) workSettings(c *WorkConfig) (worker.Config, error) {
	listed, err := c.submitters()
	if err != nil {
		return worker.Config{}, err
	}
	trusted := func(id nonce.ID) bool {
		return n.cfg.Profile == ProfileLocal || listed[id] || n.gate.Submits(gossipstate.ID(id))
	}
	programs, err := n.makePrograms(c)
	return worker.Config{Enabled: c.Enabled, Threads: c.Threads, Trusted: trusted, Programs: programs, Keep: n.cfg.State.Keep}, err
}

// submitters returns the owners that Submitters lists.
func (c *WorkConfig) submitters() (map[nonce.ID]bool, error) {
	listed := map[nonce.ID]bool{}
	for _, s := range c.Submitters {
		id, err := peer.Decode(s)
		if err != nil {
			return nil, err // unreachable after Validate
		}
		owner, err := replica.OwnerOf(id)
		if err != nil {
			return nil, NewError(CodeBadPeerID, err, "work.submitters: "+err.Error(), "list the peer ids of p2pnode nodes")
		}
		listed[nonce.ID(owner)] = true
	}
	return listed, nil
}

// work runs a pool once the node is ready. Before that, the node may not have recovered its writes from earlier runs.
func (n *Node) work(ctx context.Context, pool *worker.Pool) error {
	select {
	case <-n.replica.Ready():
	case <-ctx.Done(): // run the pool anyway, so that its callers are unblocked
	}
	return pool.Run(ctx)
}

func (s *topicServices) liveWorkers() []nonce.Worker {
	if workers := s.workers.Load(); workers != nil {
		return *workers
	}
	return nil
}

// workState adapts a state topic to the interface of the worker pool.
type workState struct {
	topic *replica.Topic
	self  peer.ID
}

// errMissed means that the watch fell behind, which makes the pool restart it.
var errMissed = errors.New("changes were missed")

func (s *workState) SetExpendable(ctx context.Context, prefixes []string) error {
	return s.topic.SetExpendable(ctx, prefixes)
}

func (s *workState) Put(ctx context.Context, writes ...worker.Write) error {
	err := s.put(ctx, writes)
	if errors.Is(err, replica.ErrNotFound) { // another write deleted a key after put had looked it up
		err = s.put(ctx, writes)
	}
	return err
}

func (s *workState) put(ctx context.Context, writes []worker.Write) error {
	mutations := make([]gossipstate.Mutation, 0, len(writes))
	for _, w := range writes {
		if w.Delete {
			_, err := s.topic.Get(ctx, w.Key, s.self)
			if errors.Is(err, replica.ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
		}
		mutations = append(mutations, gossipstate.Mutation{Key: w.Key, Value: w.Value, Delete: w.Delete, ContentType: w.ContentType})
	}
	if len(mutations) == 0 {
		return nil
	}
	_, err := s.topic.Write(ctx, mutations...)
	return err
}

func (s *workState) Watch(ctx context.Context, prefix string) iter.Seq2[worker.Change, error] {
	return func(yield func(worker.Change, error) bool) {
		for e, err := range s.topic.Watch(ctx, prefix) {
			var c worker.Change
			switch {
			case err != nil:
			case e.Kind == replica.Lagged:
				err = errMissed
			case e.Kind == replica.Synced:
				c.Synced = true
			case e.Kind == replica.Put || e.Kind == replica.Deleted:
				c, err = workChange(e.New)
				c.Retired = c.Deleted && (e.Cause == replica.CauseForgotten || e.Cause == replica.CauseAccess)
			default:
				continue
			}
			if !yield(c, err) || err != nil {
				return
			}
		}
	}
}

func workChange(v replica.Value) (worker.Change, error) {
	owner, err := replica.OwnerOf(v.Owner)
	return worker.Change{Owner: nonce.ID(owner), Key: v.Key, Value: v.Value, Deleted: v.Deleted}, err
}
