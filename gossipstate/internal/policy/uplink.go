// This file shares a slow uplink among the peers that fetch a large write.

package policy

import (
	"maps"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// sampleFor is the length of one measurement of the uplink, and rateFor how long it counts. Guesses.
	sampleFor = 1500 * time.Millisecond
	rateFor   = 10 * time.Minute
	// minSamples lets the remaining transfer recover from the losses that the others have caused. Guess.
	minSamples = 3
	// spreadTime is how long the other peers are given to fetch a copy from the one that has received it.
	spreadTime = flowIdle
	// A peer of a leaf gets a trial of trialFor once it has made no progress for trialAfter. Guesses.
	trialAfter, trialFor = 2 * TransferTurn, minSamples * sampleFor
	// waiterFor is how long a peer that has stopped asking is remembered. Guess.
	waiterFor = time.Minute
)

// Fetch is a peer's request for the next part of this node's copy on a topic.
type Fetch struct {
	Topic string
	Peer  wire.ID
	Holds wire.Version // of the peer's complete copy
	Size  int          // of the whole copy in bytes, as it is sent
}

// waiter is a peer that was refused, and has made no progress since.
type waiter struct {
	holds   wire.Version
	since   time.Time
	askedAt time.Time
	dueAt   time.Time // by when the peer with the turn should have passed on what it has got; zero while it has got nothing
}

func (w *waiter) isOverdue(now time.Time) bool { return !w.dueAt.IsZero() && now.After(w.dueAt) }

// Uplink lets one peer at a time fetch a large write over a slow uplink. The others then get it from that peer.
//
// The receivers' links may be the slow ones instead. The total rate then falls when all but one stop, and they are let in again.
//
// The peer with the turn may also be unable to pass the write on. A peer that has made no progress spreadTime after that one has
// completed a copy therefore takes the turn. No transfer loses the turn that way before it is complete, so one of any size can end.
//
// Or its downlink is slower than even a leaf's uplink. One waiting peer is then let in for a short trial, and takes the turn if the
// total rate rises. A trial that fails is not repeated while its result holds, because it takes half of a scarce uplink.
type Uplink struct {
	sample  Flow    // of all transfers
	sampled wire.ID // the receiver of all that sample has measured; zero if there are several

	together     int // the recent rate with several receivers
	alone        int // the best rate with one receiver in this turn, since the uplink was last idle
	samplesAlone int

	turn      Key // the topic, and the peer that is fetching it
	turnAt    time.Time
	turnHolds wire.Version // see Fetch.Holds
	turnBytes int          // sent since turnHolds changed
	waiters   map[Key]*waiter

	trial      Key // the peer that is on trial; zero if there is none
	trialAt    time.Time
	trialAlone int // the rate alone when the latest trial began
}

func isClearlyFaster(rate, than int) bool { return rate > than*5/3 }

// Sent records that a peer has acknowledged bytes of a topic.
func (u *Uplink) Sent(topic string, peer wire.ID, bytes int, now time.Time) {
	if u.turn == (Key{topic, peer}) {
		u.turnAt, u.turnBytes = now, u.turnBytes+bytes
	}
	if now.Sub(u.sample.Last) > sampleFor {
		u.sample, u.sampled = Flow{Start: now, Last: now}, peer
		return
	}
	if peer != u.sampled {
		u.sampled = wire.ID{}
	}
	if u.sample.Add(bytes, now); u.sample.Duration() < sampleFor {
		return
	}
	if u.sampled == peer {
		u.alone, u.samplesAlone = max(u.alone, u.sample.Rate()), u.samplesAlone+1
	} else {
		u.together = max(u.sample.Rate(), u.together*15/16) // some may have stopped during the sample
	}
	u.sample, u.sampled = Flow{Start: now, Last: now}, peer
}

// Admits reports whether a peer with which transfers are slow may get another part of a large write. isLeaf means that the node's
// pushes have already shown its uplink to be the slow part.
func (u *Uplink) Admits(f Fetch, isLeaf bool, now time.Time) bool {
	if now.Sub(u.turnAt) > rateFor {
		u.together = 0
	}
	key := Key{f.Topic, f.Peer}
	w := u.noteWait(key, f.Holds, now)
	if now.Sub(u.turnAt) > spreadTime || u.isNext(w, now) {
		u.giveTurn(key, f.Holds, now)
	}
	if !u.sample.Running(now) {
		u.alone, u.samplesAlone = 0, 0
	}
	switch {
	case u.turn == key:
		delete(u.waiters, key)
		u.followTurn(f, isLeaf, now)
		return true
	case isLeaf:
		return u.admitsOnTrial(key, w, now)
	case u.together == 0, u.together >= SlowRate:
		return true
	case u.samplesAlone < minSamples:
		return false
	}
	return isClearlyFaster(u.together, u.alone)
}

// admitsOnTrial begins, continues or ends the trial of a peer that does not have the turn.
func (u *Uplink) admitsOnTrial(key Key, w *waiter, now time.Time) bool {
	switch {
	case u.trial == key && now.Sub(u.trialAt) < trialFor:
		return true
	case u.trial == key:
		if u.trial = (Key{}); !isClearlyFaster(u.together, u.trialAlone) {
			return false
		}
		u.giveTurn(key, w.holds, now)
		u.trialAt = time.Time{} // the uplink's own rate is still unknown
		return true
	case now.Sub(w.since) < trialAfter, u.samplesAlone < minSamples:
		return false
	case now.Sub(u.trialAt) < rateFor && !isClearlyFaster(u.trialAlone, u.alone): // the uplink is known to be that slow
		return false
	}
	u.trial, u.trialAt, u.trialAlone, u.together = key, now, u.alone, 0
	return true
}

// noteWait records a request, and returns the peer's wait. Progress starts a new one.
func (u *Uplink) noteWait(key Key, holds wire.Version, now time.Time) *waiter {
	if u.waiters == nil {
		u.waiters = map[Key]*waiter{}
	}
	maps.DeleteFunc(u.waiters, func(_ Key, w *waiter) bool { return now.Sub(w.askedAt) > waiterFor })
	w := u.waiters[key]
	if w == nil || w.holds != holds {
		w = &waiter{holds: holds, since: now}
		u.waiters[key] = w
	}
	w.askedAt = now
	return w
}

// isNext reports whether w is overdue, and no overdue peer that is still asking has waited longer.
func (u *Uplink) isNext(w *waiter, now time.Time) bool {
	if !w.isOverdue(now) {
		return false
	}
	for _, other := range u.waiters {
		isAsking := now.Sub(other.askedAt) < spreadTime
		if isAsking && other.isOverdue(now) && other.since.Before(w.since) {
			return false
		}
	}
	return true
}

func (u *Uplink) giveTurn(key Key, holds wire.Version, now time.Time) {
	u.turn, u.turnAt, u.turnHolds, u.turnBytes = key, now, holds, 0
	u.alone, u.samplesAlone, u.trial = 0, 0, Key{}
	for _, w := range u.waiters {
		w.dueAt = time.Time{}
	}
}

// followTurn takes a request of the peer with the turn. Once that peer has a new copy, or has been sent more than enough for one, the
// others must get it soon.
func (u *Uplink) followTurn(f Fetch, isLeaf bool, now time.Time) {
	advanced := f.Holds != u.turnHolds
	if !advanced && u.turnBytes <= 2*f.Size {
		return
	}
	u.turnHolds, u.turnBytes = f.Holds, 0
	if isLeaf { // the peer's link may become slower than it was for this copy
		u.alone, u.samplesAlone = 0, 0
	}
	for key, w := range u.waiters {
		hasThatCopy := advanced && key.Topic == f.Topic && w.holds >= f.Holds
		if w.dueAt.IsZero() && !hasThatCopy {
			w.dueAt = now.Add(spreadTime)
		}
	}
}
