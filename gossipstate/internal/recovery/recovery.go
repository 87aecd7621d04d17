// Package recovery holds the states that an owner has lost, from when a peer returns them until the owner has merged them.
//
// An owner loses writes when it starts on an old or empty disk, or is reverted to a snapshot of its memory. A peer that still has
// them refuses the owner's new state, and the owner then fetches that peer's copy. The copy may arrive in parts, and its merge
// may have to wait for the first sync or for disk space. Meanwhile it stays in an Inbox.
//
// The package is pure. gossipstate.State.PrepareMerge does the merge, and package holder decides when.
package recovery

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxWaiting is how many states wait in an Inbox. Beyond that the oldest is dropped; its peer keeps it, and returns it again. Guess.
const maxWaiting = 4

// Returned is a complete state that a peer has returned.
type Returned struct {
	State  *gossipstate.State // holds only the owner's copy
	Digest gossipstate.Digest // of that copy
	From   gossipstate.ID     // the peer
}

// Inbox holds the returned states of one owner on one topic. It is not safe for concurrent use.
type Inbox struct {
	config   gossipstate.Config
	owner    gossipstate.ID
	arriving *gossipstate.State // collects the parts of snapshots
	waiting  []Returned         // the newest first
}

// NewInbox returns an empty Inbox.
func NewInbox(domain wire.Domain, owner gossipstate.ID) *Inbox {
	config := gossipstate.DefaultConfig(domain)
	return &Inbox{config: config, owner: owner, arriving: gossipstate.New(config)}
}

// Want returns the request for a peer's snapshot of the owner, without the parts that have arrived.
func (in *Inbox) Want(from gossipstate.ID) wire.Want {
	return wire.Want{Owner: in.owner, Staged: in.arriving.Staged(in.owner, from)}
}

// Add takes an update of the owner from a peer. The outcome is Applied if a new state is now complete, Staged if parts are
// missing, Stale if that state is waiting already, and Gap for a delta. Errors are those of gossipstate.State.Apply.
func (in *Inbox) Add(v *wire.Verified, from gossipstate.ID, now time.Time) (gossipstate.Outcome, error) {
	digest := v.Update().Digest
	if slices.ContainsFunc(in.waiting, func(r Returned) bool { return r.Digest == digest }) {
		return gossipstate.Stale, nil
	}
	result, err := in.arriving.Apply(v, from, now)
	if err != nil || result.Outcome != gossipstate.Applied {
		return result.Outcome, err
	}
	in.waiting = append(in.waiting, Returned{in.arriving, digest, from})
	in.arriving = gossipstate.New(in.config)
	slices.SortFunc(in.waiting, func(a, b Returned) int { return b.Digest.Compare(&a.Digest) })
	if len(in.waiting) > maxWaiting {
		in.waiting = slices.Delete(in.waiting, maxWaiting, len(in.waiting))
	}
	return gossipstate.Applied, nil
}

// Next returns the newest waiting state for which isLost returns true. It drops the others, such as the one that was merged last.
// ok is false if no state is left.
func (in *Inbox) Next(isLost func(Returned) bool) (next Returned, ok bool) {
	in.waiting = slices.DeleteFunc(in.waiting, func(r Returned) bool { return !isLost(r) })
	if len(in.waiting) == 0 {
		return Returned{}, false
	}
	return in.waiting[0], true
}

// Has reports whether a waiting state includes the given version.
func (in *Inbox) Has(generation gossipstate.Generation, version gossipstate.Version) bool {
	return slices.ContainsFunc(in.waiting, func(r Returned) bool { return gossipstate.Includes(&r.Digest, generation, version) })
}

// Generation returns the highest generation of a waiting state, or 0 if there is none.
func (in *Inbox) Generation() gossipstate.Generation {
	if len(in.waiting) == 0 {
		return 0
	}
	return in.waiting[0].Digest.Generation
}

// Expire drops the parts of snapshots whose transfer has stalled.
func (in *Inbox) Expire(now time.Time) { in.arriving.ExpireStaged(now) }
