// This file detects that the node has started on an older copy of its store.

package holder

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// rollbackCheck compares this node's stored states with the copies that peers hold of them.
type rollbackCheck struct {
	stored map[string]gossipstate.Digest // by topic
	found  bool
}

// loaded records the digest that the store held. The topic members is left out, because it can change without being stored.
func (c *rollbackCheck) loaded(topic string, d gossipstate.Digest) {
	if c.stored == nil {
		c.stored = map[string]gossipstate.Digest{}
	}
	if topic != wire.Members {
		c.stored[topic] = d
	}
}

// received checks a verified digest of this node. first is the generation of this process's first publication, or 0 before that.
func (c *rollbackCheck) received(topic string, d *gossipstate.Digest, first gossipstate.Generation) {
	stored, ok := c.stored[topic]
	if ok && (first == 0 || d.Generation < first) && d.Compare(&stored) > 0 && d.Root != stored.Root {
		c.found = true
	}
}

// RolledBack reports whether a peer has proved that.
func (v *View) RolledBack() bool { return v.rollback.found }
