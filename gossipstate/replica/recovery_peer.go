// This file holds the peer's side of recovery; recovery.go holds the owner's. A replica that holds writes which their owner has lost
// refuses the owner's newer digests and pulls from the owner itself. The request names the version that the replica holds, so the owner
// fetches that version and merges it.

package replica

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// handBack schedules a pull from the owner of d, which was refused because it lacks writes that this replica holds.
func (t *loop) handBack(tt *topicState, d *gossipstate.Digest, now time.Time) {
	t.r.counters.one(CountDropped, "diverged")
	owner := PeerOf(d.Owner)
	if t.requestPull(tt, d.Owner, owner, now) && t.pulls.Diverged(tt.key(d.Owner), d, now) {
		t.r.log.Debug("a member has lost writes that this node holds; handing them back", "peer", owner, "topic", tt.name)
	}
}

// withoutRefused removes from a difference the owners of which the peer holds a refused digest.
func withoutRefused(refused []wire.Item, k *reconcile.Sketch, onlyOurs []wire.Item, onlyTheirs []uint64) ([]wire.Item, []uint64) {
	for i := range refused {
		if at := slices.Index(onlyTheirs, k.Hash(&refused[i])); at >= 0 {
			onlyTheirs = slices.Delete(onlyTheirs, at, at+1)
			onlyOurs = slices.DeleteFunc(onlyOurs, func(it wire.Item) bool { return it.Owner == refused[i].Owner })
		}
	}
	return onlyOurs, onlyTheirs
}

// wantsWithoutRefused removes the wants that the peer, which holds offered, would answer with a refused digest.
func wantsWithoutRefused(refused []wire.Item, wants []wire.Want, offered []wire.Item) []wire.Want {
	for _, it := range refused {
		if slices.Contains(offered, it) {
			wants = slices.DeleteFunc(wants, func(w wire.Want) bool { return w.Owner == it.Owner })
		}
	}
	return wants
}

// A replica that holds an owner's lost writes may be unable to dial that owner, or may reach another process with the same key. It
// then names the owner in a key on members, and the owner dials it instead.

const (
	// keyHolds lists the owners, 32 bytes each, whose lost writes a member holds and could not hand back.
	keyHolds = "recovery/holds"
	// maxHolds is how many owners that key names, and how many holders an owner keeps track of. Guess.
	maxHolds = 16
	// holdsAfter is how many pulls from the owner must have begun before it is named. The first one only makes the owner fetch.
	holdsAfter = 3
)

// holder is a member that claims to hold writes which this node has lost.
type holder struct {
	due     time.Time // of the next attempt to sync with it
	backoff time.Duration
}

// announceHolds keeps this node's keyHolds up to date. Normally the node holds no lost writes, and nothing is written.
func (t *loop) announceHolds(now time.Time) {
	if !t.me.Writable() || t.disk.fault != nil {
		return
	}
	owners := t.pulls.Unreturned(holdsAfter)
	var value []byte
	for _, owner := range owners[:min(len(owners), maxHolds)] {
		value = append(value, owner[:]...)
	}
	if bytes.Equal(value, t.members().describedAs(t.r.self, keyHolds)) {
		return
	}
	if _, err := t.commit(t.members(), []gossipstate.Mutation{{Key: keyHolds, Value: value, Delete: value == nil}}, now); err != nil {
		t.r.log.Warn("cannot announce whose lost writes this node holds", "error", err)
	}
}

// noteHolder reads member's keyHolds after its copy on members has changed.
func (t *loop) noteHolder(member gossipstate.ID) {
	holders := t.recovery.holders
	switch {
	case !t.holdsOurs(member):
		delete(holders, member)
	case holders[member] == nil && len(holders) < t.share(member, maxHolds):
		holders[member] = &holder{}
	}
}

// holdsOurs reports whether member names this node in its keyHolds.
func (t *loop) holdsOurs(member gossipstate.ID) bool {
	for owner := range slices.Chunk(t.members().describedAs(member, keyHolds), len(member)) {
		if bytes.Equal(owner, t.r.self[:]) {
			return true
		}
	}
	return false
}

// visitHolders connects to the holders that are due. The sync with each shows what this node has lost.
func (t *loop) visitHolders(now time.Time) {
	for member, h := range t.recovery.holders {
		t.noteHolder(member) // it may have been forgotten
		if !t.me.Writable() || now.Before(h.due) || t.live.Status(member) != liveness.Alive {
			continue
		}
		h.backoff = min(max(2*h.backoff, policy.PullBackoffMin), policy.PullBackoffMax)
		h.due = now.Add(h.backoff)
		p := t.dialTarget(member)
		if l := t.links[p]; l != nil {
			l.WantSync(now)
			continue
		}
		t.tasks.spawn(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, openTimeout)
			defer cancel()
			_ = t.r.host.Connect(ctx, peer.AddrInfo{ID: p}) // Replica.Recovery reports a holder that stays unreachable
		})
	}
}

// unreachedHolders returns, sorted, the live members that still hold this node's lost writes after several attempts to fetch them.
func (t *loop) unreachedHolders() []peer.ID {
	var peers []peer.ID
	for member, h := range t.recovery.holders {
		if h.backoff > 2*policy.PullBackoffMin && t.live.Status(member) == liveness.Alive {
			peers = append(peers, PeerOf(member))
		}
	}
	slices.Sort(peers)
	return peers
}
