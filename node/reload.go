// This file applies a changed configuration to a running node.

package node

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// Reload applies Node.Tags, Network.Bootstrap and Work of cfg to the running node, and ignores all other settings. It waits until
// the node is ready. Changes made with SetTags still override the configured tags. Connections to former bootstrap peers stay open.
// Cells that the node may no longer work on are released to other workers.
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
