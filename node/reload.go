// This file applies a changed configuration to a running node.

package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Reload applies Node.Tags, Network.Bootstrap, Network.Topics, Handlers, Services and Work of cfg, and ignores the rest. It waits until
// the node is ready. Changes made with SetTags still override the configured tags. Connections to former bootstrap peers stay open.
// Cells that the node may no longer work on are released to other workers.
//
// The node joins the topics that were added to the list and leaves those that were removed. If LeaveTopic would refuse that, nothing
// changes and the error is that of LeaveTopic. A list with another first topic is ignored, because the default topic cannot change.
//
// If the settings are invalid, or Network.Link now leads to another network, nothing changes and the error is an *Error. The other errors are those of SetTags.
func (n *Node) Reload(ctx context.Context, cfg Config) (err error) {
	defer func() { err = n.callerError(public(err)) }()
	cfg = deep.Copy(cfg)
	if n.followsStoredLink {
		cfg.Network.Link = cmp.Or(cfg.Network.Link, n.cfg.Network.Link)
	}
	cfg.applyLink()
	if err := n.checkReloadedLink(&cfg.Network); err != nil {
		return err
	}
	next := n.cfg
	next.Node.Tags, next.Network.Bootstrap, next.Work = cfg.Node.Tags, cfg.Network.Bootstrap, cfg.Work
	next.Services = cfg.Services
	if err := next.Validate(); err != nil {
		return err
	}
	if err := next.findCheckCommands(); err != nil {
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
		if dialer, err = n.newDialer(&cfg.Network); err != nil {
			return err
		}
	}
	topics := n.ConfiguredTopics()
	if len(cfg.Network.Topics) > 0 && cfg.Network.Topics[0] == topics[0] {
		topics = cfg.Network.Topics
	}
	applyHandlers, err := n.prepareHandlers(cfg.Handlers, topics)
	if err != nil {
		return err
	}
	topicChanges := n.topics.Reloaded(topics)
	if err := n.topics.CheckChanges(ctx, topicChanges, replica.LeaveOptions{}); err != nil {
		return err
	}
	if err := n.self.Reconfigure(ctx, next.Node.Tags, next.Work.Enabled); err != nil {
		return err
	}
	if dialer != nil {
		n.bootstrap.Replace(next.Network.Bootstrap, dialer)
	}
	err = n.topics.SetWork(context.WithoutCancel(ctx), work) // the published tag must not be left alone
	if !slices.Equal(topics, n.ConfiguredTopics()) {
		err = errors.Join(err, n.topics.Apply(ctx, topicChanges, topics, replica.LeaveOptions{}))
	}
	return errors.Join(err, n.services.Configure(context.WithoutCancel(ctx), next.Services), applyHandlers())
}
