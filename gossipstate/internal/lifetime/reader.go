package lifetime

// This file holds what differs for a reader: a follower that holds no copies on members, and gives nothing back.

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// SetReader records whether the node is a reader, and replaces Config.Follower.
func (e *Engine) SetReader(reader, follower bool) { e.reader, e.cfg.Follower = reader, follower }

// Discard drops a copy that the members no longer build on, and pins nothing of it.
func (e *Engine) Discard(name string, owner wire.ID, now time.Time) {
	e.now = now
	e.topics[name].drop(owner, Synced, discardAll)
}

// knownMembers returns the owners on members or, for a reader, the other members on the access list.
func (e *Engine) knownMembers() (ids []wire.ID) {
	if !e.reader || e.access == nil {
		for _, item := range e.members.state.Items() {
			ids = append(ids, item.Owner)
		}
		return ids
	}
	for _, rule := range e.access.Rules() {
		if rule.Kind == gossipstate.RuleTakesPart && rule.Owner != e.cfg.Self {
			ids = append(ids, rule.Owner)
		}
	}
	return ids
}
