// This file measures transfers, and shares a slow uplink.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// MaxUpdate is the size of the parts in which a copy is sent, unless one entry is larger. A broken connection loses at most one.
	MaxUpdate = 24 << 10
	// ProgressBytes is the least that a stream must move within its timeout.
	ProgressBytes = 2 << 10
	// TransferTurn is how long one side sends updates in a session. The receiver may then find a faster peer. Guess.
	TransferTurn = 10 * time.Second
	// SlowRate is the rate, in bytes per second, below which bytes cost more than round trips and CPU time. Guess.
	SlowRate = 1 << 20

	// slowAfter is how long a transfer runs before its rate means anything. Guess.
	slowAfter = 500 * time.Millisecond
	// flowIdle is how long after its last progress a transfer counts as running. Losses stall a full link for seconds.
	flowIdle = SyncTimeout * 3 / 4
	// sampleFor is the length of one measurement of the uplink, and rateFor how long it counts. Guesses.
	sampleFor = 1500 * time.Millisecond
	rateFor   = 10 * time.Minute
	// minSamples lets the remaining transfer recover from the losses that the others have caused. Guess.
	minSamples = 3
	// spreadTime is how long the other peers are given to fetch a copy from the one that has received it.
	spreadTime = flowIdle
)

// Flow measures one transfer.
type Flow struct {
	Start, Last time.Time
	Bytes       int
}

// Add records progress.
func (f *Flow) Add(bytes int, now time.Time) { f.Bytes, f.Last = f.Bytes+bytes, now }

// Duration returns the time up to the last progress.
func (f *Flow) Duration() time.Duration { return max(0, f.Last.Sub(f.Start)) }

// Rate returns the mean rate in bytes per second.
func (f *Flow) Rate() int { return int(float64(f.Bytes) / max(f.Duration(), time.Second/10).Seconds()) }

// Slow reports whether the transfer has proved slow.
func (f *Flow) Slow() bool { return f.Duration() >= slowAfter && f.Rate() < SlowRate }

// Running reports whether the transfer has lately made progress.
func (f *Flow) Running(now time.Time) bool { return now.Sub(f.Last) < flowIdle }

// Uplink lets one peer at a time fetch a large write over a slow uplink. The others then get it from that peer.
//
// The receivers' links may be the slow ones instead. The total rate then falls when all but one stop, and they are let in again.
type Uplink struct {
	sample  Flow    // of all transfers
	sampled wire.ID // the receiver of all that sample has measured; zero if there are several

	together     int // the recent rate with several receivers
	alone        int // the best rate with one receiver since the uplink was last idle
	samplesAlone int

	turn   Key // the topic, and the peer that is fetching it
	turnAt time.Time
}

// Sent records that a peer has acknowledged bytes of a topic.
func (u *Uplink) Sent(topic string, peer wire.ID, bytes int, now time.Time) {
	if u.turn == (Key{topic, peer}) {
		u.turnAt = now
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
func (u *Uplink) Admits(topic string, peer wire.ID, isLeaf bool, now time.Time) bool {
	if now.Sub(u.turnAt) > rateFor {
		u.together = 0
	}
	if now.Sub(u.turnAt) > spreadTime {
		u.turn, u.turnAt = Key{topic, peer}, now
	}
	if !u.sample.Running(now) {
		u.alone, u.samplesAlone = 0, 0
	}
	switch {
	case u.turn == Key{topic, peer}:
		return true
	case isLeaf:
		return false
	case u.together == 0, u.together >= SlowRate:
		return true
	case u.samplesAlone < minSamples:
		return false
	}
	return u.together > u.alone*5/3
}
