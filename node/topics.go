// This file joins and leaves state topics while the node runs.

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// ConfiguredTopics returns NetworkConfig.Topics as last loaded, without the changes of JoinTopic and LeaveTopic.
func (n *Node) ConfiguredTopics() []string { return slices.Clone(*n.topics.configured.Load()) }

// JoinTopic makes the node hold a state topic, now and after restarts. It does nothing if the node is on the topic already. It waits
// until the node is ready, and then up to 5 s for the topic's state from another holder.
//
// An invalid name, or a 17th topic, gives an *Error with CodeValidation. The other errors are those of StorageError and of
// replica.Replica.JoinTopic.
func (n *Node) JoinTopic(ctx context.Context, name string) error {
	return n.changeTopics(ctx, topicChanges{Joined: []string{name}}, replica.LeaveOptions{})
}

// LeaveTopic makes the node stop holding a state topic, now and after restarts; see replica.Replica.LeaveTopic. The node releases its
// cells of the topic's jobs, leaves its rings, withdraws its gauges and suspends its handlers. Its keys, events and jobs remain with
// the other holders. The topic's Broadcaster, Rings, Aggregator and Pool stop for good; after JoinTopic the node has new ones.
//
// The error is an *Error with CodeTopicInUse for the default topic, for ConsensusConfig.Topic and, without o.Force, while the node is a
// member with handoff of one of the topic's rings. The other errors are those of StorageError and of replica.Replica.LeaveTopic, such
// as *replica.LastHolderError.
func (n *Node) LeaveTopic(ctx context.Context, name string, o replica.LeaveOptions) error {
	if err := checkTopics([]string{name}); err != nil {
		return err
	}
	return n.changeTopics(ctx, topicChanges{Left: []string{name}}, o)
}

func (n *Node) changeTopics(ctx context.Context, c topicChanges, o replica.LeaveOptions) error {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if err := n.checkTopicChanges(ctx, c, o); err != nil || o.DryRun {
		return err
	}
	return n.applyTopicChanges(ctx, c, n.ConfiguredTopics(), o)
}

// reloadedTopics returns the changes that a newly configured list asks for. Earlier changes of other topics stay in effect.
func (n *Node) reloadedTopics(configured []string) topicChanges {
	current := n.Topics()
	return topicDifference(current, topicDifference(n.ConfiguredTopics(), configured).applyTo(current))
}

// checkTopics rejects a list of topics that a node cannot be on.
func checkTopics(topics []string) error {
	for _, name := range topics {
		if !plainName(name, "") {
			return NewError(CodeValidation, nil, fmt.Sprintf("topic %.80q: must be 1 to 32 characters of a-z, 0-9 and -", name), "")
		}
		if name == topicMembers {
			return NewError(CodeValidation, nil, `topic "members" is reserved, and every node is always on it`, "choose another name")
		}
	}
	if len(topics) > maxTopics {
		return NewError(CodeValidation, nil, fmt.Sprintf("a node can be on at most %d topics", maxTopics), "leave another topic first")
	}
	return nil
}

// checkTopicChanges waits until the node is ready, and returns why c would be refused. It disturbs nothing that uses the topics.
func (n *Node) checkTopicChanges(ctx context.Context, c topicChanges, o replica.LeaveOptions) error {
	if err := checkTopics(c.applyTo(n.Topics())); err != nil {
		return err
	}
	select {
	case <-n.ready:
	case <-n.topics.ended:
	case <-ctx.Done():
	}
	if _, err := n.replica.Generation(ctx); err != nil || ctx.Err() != nil { // a stopped node no longer owns its data directory
		return errors.Join(err, ctx.Err())
	}
	for _, name := range c.Left {
		if err := n.checkLeave(ctx, name, o.Force); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) checkLeave(ctx context.Context, name string, force bool) error {
	s, err := n.services(name)
	switch {
	case err != nil:
		return err
	case name == n.cfg.Network.Topics[0]:
		return NewError(CodeTopicInUse, replica.ErrDefaultTopic, fmt.Sprintf("%q is this node's default topic", name),
			"put another topic first in network.topics, and restart the node")
	case name == n.cfg.Consensus.Topic:
		return NewError(CodeTopicInUse, nil, fmt.Sprintf("locks and the log use topic %q", name), "change consensus.topic, and restart the node")
	case force:
		return nil
	}
	if err := n.checkHandoffs(ctx, s); err != nil {
		return err
	}
	return n.replica.LeaveTopic(ctx, name, replica.LeaveOptions{DryRun: true})
}

// checkHandoffs returns an error if other members of a ring may still have to copy this node's partitions.
func (n *Node) checkHandoffs(ctx context.Context, s *topicServices) error {
	self, err := replica.OwnerOf(n.info.ID)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.rings.Memberships())) {
		r, err := s.rings.Ring(ctx, name)
		if err != nil {
			return err
		}
		if m, _ := r.Table().Member(self); m.Handoff {
			return NewError(CodeTopicInUse, nil, fmt.Sprintf("this node has not handed off its partitions of ring %q on topic %q", name, s.name),
				fmt.Sprintf("p2pnode ring leave %s --topic %s", name, s.name))
		}
	}
	return nil
}

// applyTopicChanges carries out c, and makes configured the list that topicsFile refers to. The caller holds n.reloading.
func (n *Node) applyTopicChanges(ctx context.Context, c topicChanges, configured []string, o replica.LeaveOptions) (err error) {
	if err := n.storeTopics(configured, c.applyTo(n.Topics())); err != nil {
		return err
	}
	for _, name := range c.Left {
		if err == nil {
			err = n.leaveTopic(context.WithoutCancel(ctx), name, o) // the caller may be a handler of the topic, which this stops
		}
	}
	for _, name := range exceptTopics(c.Joined, n.Topics()...) {
		if err == nil {
			err = n.joinTopic(ctx, name)
		}
	}
	if err != nil {
		return errors.Join(err, n.storeTopics(n.ConfiguredTopics(), n.Topics()))
	}
	n.topics.configured.Store(&configured)
	return nil
}

func (n *Node) joinTopic(ctx context.Context, name string) error {
	if err := p2phost.ScoreTopic(n.pubsub, replica.GossipTopic(n.cfg.Network.Name, name)); err != nil {
		return fmt.Errorf("joining topic %q: %w", name, err)
	}
	if err := n.replica.JoinTopic(ctx, name); err != nil {
		return err
	}
	n.log.Info("joined a topic", "topic", name)
	return n.startServices(context.WithoutCancel(ctx), name)
}

func (n *Node) leaveTopic(ctx context.Context, name string, o replica.LeaveOptions) error {
	s, err := n.services(name)
	if err != nil {
		return err
	}
	n.stopServices(ctx, s)
	if err = n.withdrawMemberships(ctx, name); err == nil {
		err = n.replica.LeaveTopic(ctx, name, o)
	}
	if err != nil {
		return errors.Join(err, n.startServices(ctx, name))
	}
	n.log.Info("left a topic", "topic", name)
	return nil
}

// withdrawMemberships deletes this node's ring entries and gauges on a topic whose services have stopped.
func (n *Node) withdrawMemberships(ctx context.Context, name string) error {
	topic, err := n.replica.Topic(name)
	if err != nil {
		return err
	}
	var deletions []gossipstate.Mutation
	for _, prefix := range []string{ring.Prefix, aggregate.Key} {
		values, err := topic.List(ctx, replica.ListOptions{Prefix: prefix, Owner: n.info.ID})
		if err != nil {
			return err
		}
		for _, v := range values {
			deletions = append(deletions, gossipstate.Mutation{Key: v.Key, Delete: true})
		}
	}
	_, err = topic.Write(ctx, deletions...)
	return err
}
