// This file tells from the kept messages whether further changes of an owner may be queued on a link.

package tree

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// latestOfFeed returns the latest message for the copy that held describes, if the owner sends enough to fill a link. Otherwise it
// returns nil.
func (t *Tree) latestOfFeed(held wire.Item, now time.Time) *kept {
	r := t.routes[held.Owner.Short()]
	if r == nil || r.owner != held.Owner || r.generation != held.Generation || len(r.messages) == 0 {
		return nil
	}
	latest := r.messages[len(r.messages)-1]
	isFeed := latest.large || len(r.messages) >= feedFrom
	if !isFeed || now.Sub(latest.at) >= queuedFor {
		return nil
	}
	return latest
}

// IsArriving reports whether peer is delivering a feed for the copy that held describes, and the copy has no gap.
func (t *Tree) IsArriving(held wire.Item, peer wire.ID, now time.Time) bool {
	latest := t.latestOfFeed(held, now)
	return latest != nil && latest.From == peer && latest.digest.Version <= held.Version
}

// HasJustSent reports whether peer is being sent a feed with all changes from want up to held. getsRumors is whether peer
// is sent all messages over gossipsub if it has no link.
func (t *Tree) HasJustSent(held wire.Item, want wire.Want, peer wire.ID, getsRumors bool, now time.Time) bool {
	latest := t.latestOfFeed(held, now)
	switch {
	case latest == nil, latest.digest.Version != held.Version:
		return false
	case want.Generation != held.Generation && want.Generation != 0, want.Version > held.Version:
		return false
	case want.Generation != 0 && want.Version == 0: // the peer's copy does not fit
		return false
	}
	l, reached := t.byPeer[peer], want.Version
	for _, m := range latest.route.after(want.Version) {
		wasSent := l == nil && getsRumors || slices.Contains(m.sentTo, l) && !l.shed
		if !wasSent || m.Signed == nil || m.entries == 0 || max(m.previous, m.digest.Floor) > reached {
			return false
		}
		reached = m.digest.Version
	}
	return true
}
