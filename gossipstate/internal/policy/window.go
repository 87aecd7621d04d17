// This file holds the batching window of a node's own rumors.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// RumorRate is how many rumors per second a node accepts from one owner on one topic, with bursts of RumorBurst.
	RumorRate  = 20
	RumorBurst = 100

	// PublishBurst is how many rumors may leave without a batching window. The rest of RumorBurst covers rumors that bunch up on their way.
	PublishBurst = RumorBurst / 2
	// BurstGap separates those rumors. Receivers verify concurrently, so closer ones would often overtake each other. Guess.
	BurstGap = time.Millisecond
	// PublishEvery is the shortest batching window after that. It yields exactly the RumorRate that receivers accept.
	PublishEvery = time.Second / RumorRate
	// PublishMax is the longest window, reached under load. It is a guess: a reader notices a delay of a second, and the pull that
	// follows an announcement is no faster than that.
	PublishMax = time.Second
	// LargeRumor is the size in bytes from which a rumor counts as load (guess). One per PublishEvery makes 320 KiB/s on every link
	// of the mesh.
	LargeRumor = 16 << 10
)

// RumorWindow is the batching window of one owner's rumors on one topic. It doubles after a rumor that was large or that pubsub was
// slow to accept, and halves after any other, so a node under load sends fewer and larger rumors. The zero value is ready to use.
type RumorWindow struct {
	length time.Duration
	paidAt time.Time // when all rumors so far would have left at RumorRate
}

// Wait is like Next, but returns BurstGap while a burst of small rumors is within PublishBurst. mayBurst is whether
// the node has CPU time to spare.
func (w *RumorWindow) Wait(size int, took time.Duration, mayBurst bool, now time.Time) time.Duration {
	if size > 0 {
		w.paidAt = now.Add(max(w.paidAt.Sub(now), 0) + PublishEvery)
	}
	if w.Next(size, took) == PublishEvery && mayBurst && w.paidAt.Sub(now) < PublishBurst*PublishEvery {
		return BurstGap
	}
	return w.length
}

// Next returns how long to batch changes after a rumor of size bytes, which pubsub accepted after took. A size of 0 means that
// nothing was published.
func (w *RumorWindow) Next(size int, took time.Duration) time.Duration {
	w.length = max(w.length, PublishEvery)
	if size >= LargeRumor || took > w.length/2 {
		w.length = min(2*w.length, PublishMax)
	} else {
		w.length = max(w.length/2, PublishEvery)
	}
	return w.length
}

// RumorLoad returns the size to pass to Next for u, whose encoding has the given length. An announcement counts as the largest
// rumor, because its receivers fetch more than that.
func RumorLoad(u *wire.Update, encoded int) int {
	if u.Previous == u.Digest.Version {
		return wire.MaxRumor
	}
	return encoded
}
