package replica

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// followerLag is how long after its expiry a follower hides an entry that its owner has not ended. A follower has no failure
// detector, so it allows for the difference between clocks that a node tolerates without a warning.
const followerLag = time.Minute

// userTopics are the topics other than members.
func (t *table) userTopics() []*topicTable {
	all := make([]*topicTable, 0, len(t.r.cfg.Topics))
	for _, name := range t.r.cfg.Topics {
		all = append(all, t.topics[name])
	}
	return all
}

// isGone reports whether a member of that status can no longer end its own entries.
func isGone(s liveness.Status) bool { return s == liveness.Dead || s == liveness.Left }

// isLive reports whether owner is this node, or a member that is alive or suspect.
func (t *table) isLive(owner gossipstate.ID) bool {
	s := t.live.Status(owner)
	return owner == t.r.self || s != 0 && !isGone(s)
}

// noteGone tells the topics which members have gone or come back.
func (t *table) noteGone(all []liveness.Transition) {
	for i := range all {
		tr := &all[i]
		if isGone(tr.From) == isGone(tr.To) {
			continue
		}
		for _, tt := range t.userTopics() {
			tt.state.SetGone(tr.Owner, isGone(tr.To), tr.At)
		}
	}
}

// hideExpired hides from readers the expired entries of owners that cannot end them. It runs with every tick, so a key
// goes at most tickIdle after its expiry or its owner's verdict.
func (t *table) hideExpired(now time.Time) {
	for _, tt := range t.userTopics() {
		if t.r.follows {
			tt.state.SetExpiryLag(followerLag)
		}
		events := tt.state.Expire(now)
		for i := range events {
			cause := CauseExpired
			if events[i].Kind == gossipstate.EventPut {
				cause = CauseSync // its owner is back, and by the owner's clock it has not expired
			}
			t.notify(tt, events[i:i+1], cause)
		}
	}
}
