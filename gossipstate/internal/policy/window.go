// This file holds the batching window of a node's own rumors.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// RumorRate is how many messages per second every node accepts from one owner on one topic, with bursts of RumorBurst.
	RumorRate  = 20
	RumorBurst = 100
	// SteadyRate replaces RumorRate for small messages, between nodes that advertise it. Guess: above the rate of most feeds.
	SteadyRate = 200
	// SteadyBytes is the size of the entries for which a message counts once more towards SteadyRate. Small messages thus carry no
	// more bytes than RumorRate large ones.
	SteadyBytes = 4 << 10
	// SteadyEvery is the shortest batching window. It yields exactly SteadyRate.
	SteadyEvery = time.Second / SteadyRate
	// fullCost is the Cost of a message of which a node accepts RumorRate.
	fullCost = SteadyRate / RumorRate

	// PublishBurst is how many rumors may leave without a batching window. The rest of RumorBurst covers rumors that bunch up on their way.
	PublishBurst = RumorBurst / 2
	// BurstGap separates those rumors. Receivers verify concurrently, so closer ones would often overtake each other. Guess.
	BurstGap = time.Millisecond
	// PublishEvery is the batching window after that, unless there is room for more messages. It yields exactly RumorRate.
	PublishEvery = time.Second / RumorRate
	// PublishMax is the longest window, reached under load. It is a guess: a reader notices a delay of a second, and the pull that
	// follows an announcement is no faster than that.
	PublishMax = time.Second
	// LargeRumor is the size in bytes from which a rumor counts as load (guess). One per PublishEvery makes 320 KiB/s on every link
	// of the mesh.
	LargeRumor = 16 << 10
)

// Cost returns how many times the message with the update u counts towards SteadyRate. anySize is Admission.AnySize of its receivers.
func Cost(topic string, u *wire.Update, anySize bool) int {
	isAnnouncement := u.Previous == u.Digest.Version // its receivers pull
	if topic == wire.Members || isAnnouncement {
		return fullCost
	}
	if anySize {
		return 1
	}
	return min(1+u.EntryBytes()/SteadyBytes, fullCost)
}

// RumorWindow is the batching window of one owner's rumors on one topic. It doubles after a rumor that was large or that pubsub was
// slow to accept, and halves after any other, so a node under load sends fewer and larger rumors. The zero value is ready to use.
type RumorWindow struct {
	length time.Duration
	paidAt time.Time // when all rumors so far would have left, each after its window
}

// Wait is like Next, but after a small rumor it returns the window every, which is at most PublishEvery. It returns BurstGap instead
// while a burst is within PublishBurst. mayBurst is whether the node has CPU time to spare.
func (w *RumorWindow) Wait(size int, took, every time.Duration, mayBurst bool, now time.Time) time.Duration {
	if size > 0 {
		w.paidAt = now.Add(max(w.paidAt.Sub(now), 0) + every)
	}
	switch {
	case w.Next(size, took) > PublishEvery:
		return w.length
	case mayBurst && w.paidAt.Sub(now) < PublishBurst*every:
		return BurstGap
	}
	return every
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
