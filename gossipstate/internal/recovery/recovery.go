// Package recovery collects the states of its own that an owner has lost and that peers return, until it has merged them. It
// is pure, and shared by packages replica and sim.
package recovery

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxWaiting is how many lost states of one topic wait to be merged, each up to an owner's limits. The oldest gives way: its holder keeps it
// and offers it again.
const maxWaiting = 4

// Inbox holds the lost states of one owner on one topic. It is not safe for concurrent use.
type Inbox struct {
	domain  wire.Domain
	owner   gossipstate.ID
	partial *gossipstate.State   // holds no copy, only the parts of snapshots that have arrived
	waiting []*gossipstate.State // each holds one copy of owner; the newest first
}

// NewInbox returns an empty Inbox.
func NewInbox(domain wire.Domain, owner gossipstate.ID) *Inbox {
	return &Inbox{domain: domain, owner: owner, partial: gossipstate.New(gossipstate.DefaultConfig(domain))}
}

// Add takes in a snapshot of the owner, or a part of one, that a peer sent. The outcome is Applied when a whole state now waits, Stale
// when it did already, and Gap for an update that is no snapshot. Errors are those of gossipstate.State.Apply.
func (in *Inbox) Add(v *wire.Verified, from gossipstate.ID, now time.Time) (gossipstate.Outcome, error) {
	d := &v.Update().Digest
	if in.Has(d.Generation, d.Version) {
		return gossipstate.Stale, nil
	}
	result, err := in.partial.Apply(v, from, now)
	if err != nil || result.Outcome != gossipstate.Applied {
		return result.Outcome, err
	}
	in.waiting = append(in.waiting, in.partial)
	in.partial = gossipstate.New(gossipstate.DefaultConfig(in.domain))
	slices.SortFunc(in.waiting, func(a, b *gossipstate.State) int { return in.digest(b).Compare(in.digest(a)) })
	in.waiting = slices.Delete(in.waiting, min(len(in.waiting), maxWaiting), len(in.waiting))
	return gossipstate.Applied, nil
}

// Has reports whether a waiting state includes the one of that generation and version.
func (in *Inbox) Has(generation gossipstate.Generation, version gossipstate.Version) bool {
	return slices.ContainsFunc(in.waiting, func(s *gossipstate.State) bool {
		return gossipstate.Includes(in.digest(s), generation, version)
	})
}

// Want is what to ask a peer for: its snapshot of the owner, without the parts that have arrived.
func (in *Inbox) Want(from gossipstate.ID) wire.Want {
	return wire.Want{Owner: in.owner, Staged: in.partial.Staged(in.owner, from)}
}

// Next returns the newest waiting state that the owner's present one, under own, does not include; nil when there is none. It
// discards those that own includes, so a merged state leaves the Inbox at the next call.
func (in *Inbox) Next(own *gossipstate.Digest) *gossipstate.State {
	in.waiting = slices.DeleteFunc(in.waiting, func(s *gossipstate.State) bool {
		d := in.digest(s)
		return gossipstate.Includes(own, d.Generation, d.Version)
	})
	if len(in.waiting) == 0 {
		return nil
	}
	return in.waiting[0]
}

// Generation is the largest generation of a waiting state; 0 when none waits.
func (in *Inbox) Generation() gossipstate.Generation {
	if len(in.waiting) == 0 {
		return 0
	}
	return in.digest(in.waiting[0]).Generation
}

// Expire drops the parts of snapshots that were not continued for long.
func (in *Inbox) Expire(now time.Time) { in.partial.ExpireStaged(now) }

func (in *Inbox) digest(s *gossipstate.State) *gossipstate.Digest {
	d, _, _ := s.Digest(in.owner)
	return &d
}
