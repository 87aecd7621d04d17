package contact

// This file decides the state of a follower. A follower detects no failures, so it is only as current as its source: a
// connected member that was current at its latest sync. Rumors prove nothing, because they may have waited in a queue or been
// dropped. So a follower is also only as fresh as the start of its latest complete sync.

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// noteSource records the state that member has reported in a complete sync.
func (tp *topic) noteSource(member wire.ID, theirs State, began time.Time) {
	switch {
	case theirs == Current || theirs == Unknown:
		tp.source, tp.hasSource = member, true
		tp.advance(began)
	case member == tp.source:
		tp.hasSource = false
	case tp.source == wire.ID{} && theirs == CutOff:
		tp.source = member
	}
}

// Advance records that a follower has all that a current member held of a topic at the time began.
func (t *Tracker) Advance(name string, began time.Time) { t.topic(name).advance(began) }

func (tp *topic) advance(began time.Time) {
	if began.After(tp.asOf) {
		tp.asOf = began
	}
}

// Lost records that the connection to peer has ended, or that a sync with it has failed.
func (t *Tracker) Lost(peer wire.ID) {
	for _, tp := range t.topics {
		if tp.source == peer {
			tp.hasSource = false
		}
	}
}

// follow returns the result for a topic that a follower has synced. live are its holders.
func (t *Tracker) follow(tp *topic, live []*Member) Result {
	if len(live) == 0 { // the topic can change only after the members have
		tp = t.topic(wire.Members)
	}
	switch {
	case tp.hasSource:
		return Result{State: Current, Source: tp.source, AsOf: tp.asOf}
	case tp.source == wire.ID{}:
		return Result{State: Syncing}
	}
	return Result{State: CutOff, AsOf: tp.asOf}
}

// limitAge ends the state Current of a result that is older than v.MaxAge.
func (r *Result) limitAge(v *View, wasCurrent bool) {
	if r.State != Current || r.AsOf.IsZero() || v.Now.Sub(r.AsOf) <= v.MaxAge {
		return
	}
	r.State, r.Behind = Syncing, true
	if wasCurrent {
		r.State = CutOff
	}
}
