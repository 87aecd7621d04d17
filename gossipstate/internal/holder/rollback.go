// This file detects that the node has started on an older copy of its store, or was reverted while it ran.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// rollbackCheck compares this node's stored states with the copies that peers hold of them.
type rollbackCheck struct {
	stored    map[string]gossipstate.Digest // by topic
	found     bool
	reverts   int  // merges that have proved a revert
	suspected bool // see noteRevert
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

// noteRevert records the merge of a state that continues one of this process. Only this process can have signed it in the same
// generation. One of a later generation may instead come from a duplicate that is running.
func (c *rollbackCheck) noteRevert(sameGeneration bool) {
	if sameGeneration {
		c.reverts++
	} else {
		c.suspected = true
	}
}

// decideRevert counts a suspected revert once a duplicate would have answered this process's move.
func (c *rollbackCheck) decideRevert(me *policy.Self, now time.Time) {
	if !c.suspected || me.JustMoved(now) {
		return
	}
	if c.suspected = false; !me.Contested {
		c.reverts++
	}
}

// RolledBack reports whether a peer has proved that the store was old.
func (v *View) RolledBack() bool { return v.rollback.found }

// Reverts returns how often a peer has proved that this process has gone back in time.
func (v *View) Reverts() int { return v.rollback.reverts }
