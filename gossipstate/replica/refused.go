package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// refusedFor is how long a refusal is reported without being repeated. A member's state is requested again every unfitFor.
	refusedFor = 3 * unfitFor
	// changedRetry is the pause before refused state is requested again because its owner has changed it: it may be smaller now. Guess.
	changedRetry = 5 * time.Second
)

// refusedCopies are the copies that this node lacks because its memory budget is full, at most maxUnfit of them.
type refusedCopies map[pullKey]refusedCopy

type refusedCopy struct {
	digest gossipstate.Digest // the newest one that was refused
	from   peer.ID
	at     time.Time
}

// refuseForRoom records that an update with digest d did not fit into the memory budget.
func (t *table) refuseForRoom(tt *topicTable, d *gossipstate.Digest, a arrival, now time.Time) {
	t.r.counters.one(CountDropped, "replica_full")
	if a.cause() == CauseImport || tt.covers(d) {
		return // the caller is told; or nothing is missing
	}
	t.unfit.note(tt.name, d, now)
	key := pullKey{tt.name, d.Owner}
	old, known := t.budget.refused[key]
	if known && d.Compare(&old.digest) < 0 || !known && len(t.budget.refused) >= t.share(d.Owner, maxUnfit) {
		return
	}
	t.budget.refused[key] = refusedCopy{digest: *d, from: a.from, at: now}
}

// covers reports whether the copy of d's owner is at least as new as d.
func (tt *topicTable) covers(d *gossipstate.Digest) bool {
	held, _, ok := tt.state.Digest(d.Owner)
	return ok && held.Compare(d) >= 0
}

// dropSettledRefusals removes the refusals that no longer describe missing state.
func (t *table) dropSettledRefusals(now time.Time) {
	maps.DeleteFunc(t.budget.refused, func(key pullKey, c refusedCopy) bool {
		tt := t.topics[key.topic]
		if tt.covers(&c.digest) {
			delete(t.unfit, key)
			return true
		}
		return now.Sub(c.at) > refusedFor || t.refusal(tt, &c.digest, arrival{}, now) != ""
	})
}

// retryRefused pulls as many refused copies as fit now, those of the longest-known owners first.
func (t *table) retryRefused(now time.Time) {
	free := t.r.cfg.MaxMemory - t.footprint()
	for _, key := range t.refusedByAge() {
		c, tt := t.budget.refused[key], t.topics[key.topic]
		if growth := max(0, tt.state.Growth(&c.digest)); growth <= free {
			free -= growth
			delete(t.budget.refused, key)
			delete(t.unfit, key)
			t.requestPull(tt, key.owner, c.from, now)
		}
	}
}

// retryChanged allows a sync to request refused copies again, where the peer offers a newer version than the one that was refused.
// Rumors tell the size of each new version, but a node can miss them.
func (t *table) retryChanged(tt *topicTable, offered []wire.Item, now time.Time) {
	for _, item := range offered {
		key := pullKey{tt.name, item.Owner}
		c, refused := t.budget.refused[key]
		newer := cmp.Or(cmp.Compare(item.Generation, c.digest.Generation), cmp.Compare(item.Version, c.digest.Version)) > 0
		if refused && newer && now.Sub(c.at) >= changedRetry {
			delete(t.unfit, key)
		}
	}
}

// refusedByAge lists the refused copies, those of the longest-known owners first.
func (t *table) refusedByAge() []pullKey {
	return slices.SortedFunc(maps.Keys(t.budget.refused), func(a, b pullKey) int {
		return cmp.Or(cmp.Compare(t.live.Lived(b.owner), t.live.Lived(a.owner)), a.owner.Compare(b.owner), cmp.Compare(a.topic, b.topic))
	})
}

// refusedOwners lists each owner of a refused copy once, the longest-known first.
func (t *table) refusedOwners() (owners []gossipstate.ID) {
	for _, key := range t.refusedByAge() {
		owners = append(owners, key.owner)
	}
	return slices.Compact(owners)
}
