// This file connects policy.Admission to the loop, and shares the set of established owners with other goroutines.

package replica

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// established reports whether owner has priority over new owners; see policy.Admission.Established. This node itself always has.
func (t *loop) established(owner gossipstate.ID) bool {
	return owner == t.r.self || t.admission.Established(t.live.Lived(owner), time.Now())
}

// share returns how much of total may be in use when more is requested on behalf of owner.
func (t *loop) share(owner gossipstate.ID, total int) int {
	return policy.Share(t.established(owner), total)
}

// capacity returns how many new owners the topic would admit now.
func (t *loop) capacity(tt *topicState, now time.Time) int {
	return t.admission.Capacity(t.memory.occupancy(t.owners(), tt), now)
}

// isNewOwner reports whether owner is subject to the rate limit on new owners.
func (v ownerView) isNewOwner(owner gossipstate.ID) bool {
	return owner != v.self && !v.isAuthority(owner) && !v.isMember(owner)
}

// sample returns at most n elements of all, chosen at random, in their original order.
func sample[T any](all []T, n int) []T {
	if len(all) <= n {
		return all
	}
	indexes := rand.Perm(len(all))[:n]
	slices.Sort(indexes)
	chosen := make([]T, n)
	for i, index := range indexes {
		chosen[i] = all[index]
	}
	return chosen
}

// establishedPeers lets goroutines other than the loop look up whether a peer is established. It is safe for concurrent use.
type establishedPeers struct {
	snapshot atomic.Pointer[ownerSnapshot] // nil until the first refresh; every peer counts as established until then
	used     atomic.Bool                   // has was called since the last refresh
}

// ownerSnapshot is an immutable list of the owners that this node holds.
type ownerSnapshot struct {
	established map[gossipstate.ID]bool // has an entry for every held owner
	full        bool                    // no new owner would be admitted
}

func newOwnerSnapshot(v ownerView, a *policy.Admission, full bool, now time.Time) *ownerSnapshot {
	s := &ownerSnapshot{established: map[gossipstate.ID]bool{}, full: full}
	for _, item := range v.members().Items() {
		s.established[item.Owner] = a.Trusted || a.Established(v.live.Lived(item.Owner), now)
	}
	s.established[v.self] = true
	return s
}

// has reports whether p is established.
func (e *establishedPeers) has(p peer.ID) bool {
	e.used.Store(true)
	s := e.snapshot.Load()
	if s == nil {
		return true
	}
	owner, err := OwnerOf(p)
	return err == nil && s.established[owner]
}

// rejects reports whether p is an owner that this node does not hold and would not admit now.
func (e *establishedPeers) rejects(p peer.ID) bool {
	s := e.snapshot.Load()
	if s == nil || !s.full {
		return false
	}
	owner, err := OwnerOf(p)
	_, held := s.established[owner]
	return err == nil && !held
}

// refresh replaces the snapshot with the result of build, unless the current one has not been used.
func (e *establishedPeers) refresh(build func() *ownerSnapshot) {
	if e.used.Swap(false) {
		e.snapshot.Store(build())
	}
}
