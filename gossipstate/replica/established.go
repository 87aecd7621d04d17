// This file shares the set of established owners with other goroutines than the loop.

package replica

import (
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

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

func newOwnerSnapshot(view *holder.View, a *policy.Admission, full bool, now time.Time) *ownerSnapshot {
	s := &ownerSnapshot{established: map[gossipstate.ID]bool{}, full: full}
	for _, item := range view.Members().State.Items() {
		s.established[item.Owner] = a.Trusted || a.Established(view.Live.Lived(item.Owner), now)
	}
	s.established[view.Self] = true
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
