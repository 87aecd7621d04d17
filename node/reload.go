// This file applies a changed configuration to a running node.

package node

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Reload applies Node.Tags, Network.Bootstrap, Network.Topics and Work of cfg, and ignores all other settings. It waits until
// the node is ready. Changes made with SetTags still override the configured tags. Connections to former bootstrap peers stay open.
// Cells that the node may no longer work on are released to other workers.
//
// The node joins the topics that were added to the list and leaves those that were removed. If LeaveTopic would refuse that, nothing
// changes and the error is that of LeaveTopic. A list with another first topic is ignored, because the default topic cannot change.
//
// If the settings are invalid, nothing changes and the error is an *Error. The other errors are those of SetTags.
func (n *Node) Reload(ctx context.Context, cfg Config) error {
	next := n.cfg
	next.Node.Tags, next.Network.Bootstrap, next.Work = maps.Clone(cfg.Node.Tags), slices.Clone(cfg.Network.Bootstrap), cfg.Work
	if err := next.Validate(); err != nil {
		return err
	}
	work, err := n.workSettings(&next.Work)
	if err != nil {
		return err
	}
	n.reloading.Lock()
	defer n.reloading.Unlock()
	var dialer *bootstrap.Dialer
	if !slices.Equal(next.Network.Bootstrap, n.bootstrap.Addrs()) {
		if dialer, err = n.newDialer(next.Network.Bootstrap); err != nil {
			return err
		}
	}
	topics := n.ConfiguredTopics()
	if len(cfg.Network.Topics) > 0 && cfg.Network.Topics[0] == topics[0] {
		topics = slices.Clone(cfg.Network.Topics)
	}
	topicChanges := n.reloadedTopics(topics)
	if err := n.checkTopicChanges(ctx, topicChanges, replica.LeaveOptions{}); err != nil {
		return err
	}
	if err := n.reconfigureSelf(ctx, next.Node.Tags, next.Work.Enabled); err != nil {
		return err
	}
	if dialer != nil {
		n.bootstrap.replace(next.Network.Bootstrap, dialer)
	}
	n.topics.work = work
	for _, s := range n.topics.all() {
		err = errors.Join(err, s.pool.Reconfigure(context.WithoutCancel(ctx), work)) // the published tag must not be left alone
	}
	if !slices.Equal(topics, n.ConfiguredTopics()) {
		err = errors.Join(err, n.applyTopicChanges(ctx, topicChanges, topics, replica.LeaveOptions{}))
	}
	return err
}

// reconfigureSelf publishes other configured tags, and whether this node works on jobs.
func (n *Node) reconfigureSelf(ctx context.Context, tags map[string]string, works bool) error {
	return n.updateSelf(ctx, func(s *selfState) (undo func(), err error) {
		before := *s
		s.tags = tagDifference(s.configured, s.tags).applyTo(tags)
		s.configured, s.works = tags, works
		if err := n.checkTags(s); err != nil {
			return nil, NewError(CodeValidation, err, err.Error(), "the tags set at run time count too: see 'p2pnode tags'")
		}
		return n.restoreTags(&before), n.storeTags(s)
	})
}
