// This file hides expired entries, and tells watchers why a value has gone.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
)

// hideExpired hides from readers the expired entries of owners that cannot remove them. It runs on every tick, so a key disappears at
// most membership.TickIdle after it expires or its owner is declared gone.
func (h *Holder) hideExpired(now time.Time) {
	clock := h.env.Clock()
	for _, tt := range h.UserTopics() {
		if h.follows() {
			tt.State.SetExpiryLag(policy.FollowerLag)
		} else {
			tt.State.SetExpiryLag(0) // it may have been a reader
			for owner := range tt.State.Expiring() {
				tt.State.SetOwnerTime(owner, h.timeOf(owner, clock, now))
			}
		}
		events := tt.State.Expire(clock.Agreed)
		for i := range events {
			cause := CauseExpired
			if events[i].Kind == gossipstate.EventPut {
				cause = CauseSync // the owner has returned, and by its clock the entry has not expired
			}
			h.notify(tt, events[i:i+1], cause)
		}
	}
}

// timeOf returns a time that both this node's clock and that of owner have reached. See gossipstate.State.SetOwnerTime.
func (h *Holder) timeOf(owner gossipstate.ID, clock wallclock.Verdict, now time.Time) time.Time {
	if owner == h.Self && clock.Unchecked {
		// What expired before the start gets no tombstone yet, so readers do not wait the usual 5 s for one.
		return clock.Agreed.Add(max(0, 5*time.Second-clock.Uptime))
	}
	if reached := h.Live.OwnerTime(owner, now); reached.Before(clock.Agreed) {
		return reached
	}
	return clock.Agreed
}

// CauseOf returns the cause of e for watchers. That is cause, the way in which the change has arrived, unless the value has ended
// without a delete by a client. access is nil in a network without authorities.
func CauseOf(e *gossipstate.Event, cause Cause, access *gossipstate.Access) Cause {
	switch {
	case cause == CauseEvicted:
		return CauseForgotten
	case cause == CauseAccess, cause == CauseForgotten: // these say why already
		return cause
	case e.Kind != gossipstate.EventDelete, e.New.Entry == nil:
		return cause
	}
	ended := origin.Of(e.Old.Owner, e.Old.Entry)
	switch {
	case !ended.SameOrigin(origin.Of(e.New.Owner, e.New.Entry)): // a later write has deleted it
		return cause
	case hasLostRight(access, ended.Author, e.Key):
		return CauseAccess
	case e.Old.Entry.Expires != 0:
		return CauseExpired
	}
	return CauseWithdrawn
}

// hasLostRight reports whether author's value of key no longer counts. The values of a retired member still do.
func hasLostRight(access *gossipstate.Access, author gossipstate.ID, key string) bool {
	if access == nil || access.Retired(author) {
		return false
	}
	return !access.Member(author) || !access.Writers().Allow(author, key)
}
