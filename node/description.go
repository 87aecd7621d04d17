// This file holds the description that a node publishes about itself, whose parts change independently.

package node

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// selfState holds the parts of this node's description that change at run time. Its maps and slices are replaced, never modified.
type selfState struct {
	tags       map[string]string // without the reserved tags
	configured map[string]string // NodeConfig.Tags, as last loaded
	works      bool              // WorkConfig.Enabled, as last loaded
	addrs      []byte            // the signed peer record
	coordinate []byte            // nil unless network.coordinates is set
}

// description returns the full description of this node in state s.
func (n *Node) description(s *selfState) replica.Description {
	return replica.Description{
		Name: n.info.Name, Agent: agentName + n.info.Version, Tags: n.withReservedTags(s.tags, s.works), Addrs: s.addrs, Coordinate: s.coordinate,
	}
}

// updateSelf lets change edit a copy of the current state, and publishes the result. Replica.Describe replaces the whole description,
// so every change must go through here. If the publication fails, the state is unchanged and undo, which may be nil, is called.
func (n *Node) updateSelf(ctx context.Context, change func(*selfState) (undo func(), err error)) error {
	// Generation waits for the first publication and fails once the node has stopped, when it no longer owns its data directory.
	if _, err := n.replica.Generation(ctx); err != nil {
		return err
	}
	select {
	case n.describing <- struct{}{}:
		defer func() { <-n.describing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	next := *n.self.Load()
	undo, err := change(&next)
	if err == nil {
		err = n.replica.Describe(ctx, n.description(&next))
	}
	if err == nil {
		n.self.Store(&next)
	} else if undo != nil {
		undo()
	}
	return err
}
