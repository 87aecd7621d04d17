// This file applies a change of the network's secret, and the step from an unlisted network to a private one.

package holder

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ChangeGrace is how long the running members get to hear of a change. What reaches them in that time counts as written before
// it. Guess: a few hops, each of a few round trips.
const ChangeGrace = 10 * time.Second

// wentPrivate is the ID of the Exclusion that follows from an access list.
const wentPrivate = "private"

// Exclude drops the owners that do not stay, and what they may have written after the change. authorities make the network
// private, unless they are nil or it is already. After an error, the change of this node's own state is retried, and no peer gets
// that state until it has succeeded.
func (h *Holder) Exclude(x lifetime.Exclusion, authorities []wire.ID, now time.Time) (err error) {
	h.cfg.Exclusion = &x
	h.applyExclusion(now)
	if authorities != nil && h.cfg.Authorities == nil {
		h.cfg.Authorities = authorities
		h.reloadAccess(now)
	}
	for _, tt := range h.UserTopics() {
		err = errors.Join(err, h.giveUp(tt, now))
	}
	h.Disk.FlushNow(now)
	return err
}

// applyExclusion gives the lifetime engine the latest change. Without one, a network that was unlisted has that of its access list.
func (h *Holder) applyExclusion(now time.Time) {
	switch list := h.access.list; {
	case !h.cfg.FollowsChanges, h.Reads():
		return
	case h.cfg.Exclusion != nil:
		x := *h.cfg.Exclusion
		x.Listed = list != nil
		h.Life.Exclude(x, now)
	case list != nil && list.WasOpen():
		h.Life.Exclude(lifetime.Exclusion{ID: wentPrivate, Stays: list.Member, Until: list.LastSeen(h.Self), Listed: true}, now)
	default:
		return
	}
	h.runLifetime(now)
}

// loadExclusion is part of LoadRecords.
func (h *Holder) loadExclusion(tt *Topic) error {
	if !h.cfg.FollowsChanges {
		return nil
	}
	return h.Life.LoadExclusion(tt.Name, h.Disk.Record, h.Members().State.Access(h.cfg.Authorities).Empty())
}

// lastHeard returns the members and the forgotten ones, each with a time that its own clock had shown when it was last heard.
func (v *View) lastHeard(now time.Time) map[wire.ID]time.Time {
	all := map[wire.ID]time.Time{}
	for _, f := range v.Life.Quarantine().All() {
		all[f.Owner] = time.Unix(int64(f.Generation>>16), 0) // its last start
	}
	for m := range v.Live.All() {
		all[m.Owner] = v.Live.ClockAt(m.Owner, m.Heard)
	}
	all[v.Self] = now
	return all
}

// LastSeen returns the members and the forgotten ones. Each has a time by its own clock before which a change that begins now is
// not complete.
func (v *View) LastSeen(now time.Time) map[wire.ID]time.Time {
	all := v.lastHeard(now)
	for id := range all {
		if id == v.Self || v.Live.Status(id) == liveness.Alive {
			all[id] = v.Live.ClockAt(id, now).Add(ChangeGrace)
		}
	}
	return all
}

// predatesChange reports whether an update may have been on its way when the secret changed, and must not be applied. A rumor can
// also wait in a cache of gossipsub, so a new owner is fetched from a peer's own state.
func (h *Holder) predatesChange(tt *Topic, owner wire.ID, a Arrival, now time.Time) bool {
	switch {
	case h.cfg.Exclusion == nil, h.access.list != nil, a.From == h.Self:
		return false
	case !h.env.Admits(a.From):
		return true
	case a.Cause == CauseRumor && tt.Name == wire.Members && a.From != owner && h.isNewOwner(owner):
		h.requestPull(tt, owner, a.From, now)
		return true
	}
	return false
}
