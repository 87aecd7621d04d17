// This file wires the state topics and their services into the node.

package node

import (
	"cmp"
	"context"

	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/topics"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

func (n *Node) makeTopics() error {
	events := broadcastlive.DefaultConfig()
	events.Retention, events.From = cmp.Or(n.cfg.Broadcast.Retention, events.Retention), decodePeers(n.cfg.Broadcast.From)
	events.Logger, events.Trusted = n.log, n.trusted()
	for _, id := range events.From {
		if _, err := replica.OwnerOf(id); err != nil {
			return NewError(CodeBadPeerID, err, "broadcast.from: "+err.Error(), "list the peer ids of p2pnode nodes")
		}
	}
	work, err := n.workSettings(&n.cfg.Work)
	if err != nil {
		return err
	}
	n.topics, err = topics.New(topics.Config{
		Replica: n.replica, Dir: n.cfg.DataDir, ConsensusTopic: n.cfg.Consensus.Topic, CatalogTopic: n.cfg.Catalog.Topic, Log: n.log,
		Broadcast: events, Estimates: n.trusted(), Work: work, History: &n.history,
		Ready: n.ready, Joining: n.pubsub.ScoreTopic, SetJoined: func(topic string, joined bool) { n.handlers.SetJoined(topic, joined) },
	}, n.cfg.Network.Topics)
	return err
}

// Topic returns the state topic with the given name, or the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Topic(name string) (*replica.Topic, error) {
	if _, err := n.topics.Get(name); err != nil && name != wire.Members { // the replica has a topic before its first sync
		return nil, err
	}
	return n.replica.Topic(name)
}

// Broadcaster returns the sender and receiver of the events on a state topic, or on the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Broadcaster(topic string) (*broadcastlive.Broadcaster, error) {
	s, err := n.topics.Get(topic)
	return s.Broadcaster, err
}

// Aggregator returns the gauges and aggregates of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Aggregator(topic string) (*aggregatelive.Aggregator, error) {
	s, err := n.topics.Get(topic)
	return s.Aggregator, err
}

// Work returns the worker pool of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Work(topic string) (*worker.Pool, error) {
	s, err := n.topics.Get(topic)
	return s.Pool, err
}

// Topics returns the state topics that the node is on. The first is the default topic.
func (n *Node) Topics() []string { return n.topics.Names() }

// ConfiguredTopics returns NetworkConfig.Topics as last loaded, without the changes of JoinTopic and LeaveTopic.
func (n *Node) ConfiguredTopics() []string { return n.topics.Configured() }

// JoinTopic makes the node hold a state topic, now and after restarts. It does nothing if the node is on the topic already. It waits
// until the node is ready, and then up to 5 s for the topic's state from another holder.
//
// An invalid name, or a 17th topic, gives an *Error with CodeValidation. The other errors are those of StorageError and of
// replica.Replica.JoinTopic.
func (n *Node) JoinTopic(ctx context.Context, name string) error {
	return n.changeTopics(ctx, topics.Changes{Joined: []string{name}}, replica.LeaveOptions{})
}

// LeaveTopic makes the node stop holding a state topic, now and after restarts; see replica.Replica.LeaveTopic. The node releases its
// cells of the topic's jobs, leaves its rings, withdraws its gauges and suspends its handlers. Its keys, events and jobs remain with
// the other holders. The topic's Broadcaster, Rings, Aggregator and Pool stop for good; after JoinTopic the node has new ones.
//
// The error is an *Error with the code topic-in-use for the default topic, those of consensus and the catalog and, without o.Force, while the node is a
// member with handoff of one of the topic's rings. The other errors are those of StorageError and of replica.Replica.LeaveTopic, such
// as *replica.LastHolderError.
func (n *Node) LeaveTopic(ctx context.Context, name string, o replica.LeaveOptions) error {
	if err := topics.CheckNames([]string{name}); err != nil {
		return public(err)
	}
	return n.changeTopics(ctx, topics.Changes{Left: []string{name}}, o)
}

func (n *Node) changeTopics(ctx context.Context, c topics.Changes, o replica.LeaveOptions) error {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if err := n.topics.CheckChanges(ctx, c, o); err != nil || o.DryRun {
		return public(err)
	}
	return public(n.topics.Apply(ctx, c, n.ConfiguredTopics(), o))
}
