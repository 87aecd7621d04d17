package lifetime

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds what differs for a reader: a follower that holds no copies on members, and sends no state to its
// peers. For example:
//
//  1. Reader R fetches a published topic, with the copy of node A, from member B.
//  2. R needs to know the members, for example to wait for their reports. It takes them from the access list.
//  3. A goes silent. R does not forget A by itself, but drops A's copy when its sources have.
//
// If the members no longer build on a copy that R holds, R discards it without pinning its values.

// SetReader records whether the node is a reader, and replaces Config.Follower.
func (e *Engine) SetReader(reader, follower bool) { e.reader, e.cfg.Follower = reader, follower }

// Discard drops a copy that the members no longer build on, and pins nothing of it.
func (e *Engine) Discard(name string, owner wire.ID, now time.Time) {
	e.now = now
	e.topics[name].drop(owner, Synced, discardAll)
}

// Mirror makes a reader follow a member with time limits, which leaves no marks. theirs are all the member's copies.
func (e *Engine) Mirror(name string, theirs []wire.Item, now time.Time) {
	e.now = now
	t, held := e.topics[name], map[wire.ID]bool{e.cfg.Self: true}
	for _, item := range theirs {
		held[item.Owner] = true
	}
	for _, item := range t.state.Items() {
		if !held[item.Owner] {
			t.drop(item.Owner, Silent, discardAll)
		}
	}
	t.syncedWithoutReport()
}

// readsByLink reports whether this is a reader that knows no members, and so cannot tell when all have reported.
func (e *Engine) readsByLink() bool { return e.reader && e.access == nil }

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
