// This file records the readers and subscribers that cannot keep up with the rumors.
//
// Rumors that wait in a queue are old when they arrive, and take the link that a sync needs. A peer that syncs is therefore sent
// only a trickle of them for a while. Each of those shows it a gap, and its sync then fetches just the latest values.

package readers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// All are guesses.
const (
	// A trickle lasts twice as long each time that the peer falls behind again within lagReportedFor.
	minTrickle, maxTrickle = 15 * time.Second, 4 * time.Minute
	// lagReportedFor is how long a peer counts as lagging after its trickle has ended. Buffers can hide a lag for that long.
	lagReportedFor = time.Minute
)

// Lags is safe for concurrent use.
type Lags struct {
	isNode func(peer.ID) bool

	mu    sync.Mutex
	peers map[peer.ID]*lag
}

type lag struct {
	syncs   bool          // the peer fetches what it misses
	last    time.Time     // when it last fell behind
	trickle time.Duration // how long it gets a trickle after that
}

func (l *lag) trickleEnd() time.Time       { return l.last.Add(l.trickle) }
func (l *lag) isRecent(now time.Time) bool { return now.Before(l.trickleEnd().Add(lagReportedFor)) }

// NewLags returns an empty record, which ignores nodes.
func NewLags(isNode func(peer.ID) bool) *Lags {
	return &Lags{isNode: isNode, peers: map[peer.ID]*lag{}}
}

// of returns the record of p. The caller must hold mu.
func (ls *Lags) of(p peer.ID) *lag {
	if ls.peers[p] == nil {
		ls.peers[p] = &lag{}
	}
	return ls.peers[p]
}

// NoteSync records that p fetches the changes that it misses.
func (ls *Lags) NoteSync(p peer.ID) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.of(p).syncs = true
}

// NoteLag records that p has fallen behind.
func (ls *Lags) NoteLag(p peer.ID, now time.Time) {
	if ls.isNode(p) {
		return
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.of(p)
	switch {
	case !l.syncs:
	case l.isRecent(now):
		l.trickle = min(max(2*l.trickle, minTrickle), maxTrickle)
	default:
		l.trickle = minTrickle
	}
	l.last = now
}

// TrickleEnd returns until when p gets only a trickle of rumors. That outlasts a connection, because a lag may break one.
func (ls *Lags) TrickleEnd(p peer.ID) time.Time {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.peers[p]; l != nil {
		return l.trickleEnd()
	}
	return time.Time{}
}

// Lagging returns the peers that have fallen behind lately, sorted.
func (ls *Lags) Lagging(now time.Time) (all []peer.ID) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for p, l := range ls.peers {
		if l.isRecent(now) {
			all = append(all, p)
		}
	}
	slices.Sort(all)
	return all
}

// Prune forgets the peers that have gone, unless they have lagged lately.
func (ls *Lags) Prune(isConnected func(peer.ID) bool, now time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	maps.DeleteFunc(ls.peers, func(p peer.ID, l *lag) bool { return !l.isRecent(now) && !isConnected(p) })
}
