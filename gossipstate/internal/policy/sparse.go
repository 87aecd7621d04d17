// This file batches the changes of an owner that spreads them over many topics.
//
// With 100 changes a second on 16 topics, those of one topic are 160 ms apart, so a window of PublishEvery merges none of them. Each
// then has its own digest and signatures, which take more than a slow link carries. While a receiver needs batches, the owner's topics
// therefore share sharedBytes, and a change beyond that waits for the next ones of its topic.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// SharedRate is the number of small messages a second up to which no change waits for others. Their digests and signatures take about
	// two thirds of a link of 256 kbit/s.
	SharedRate = 60
	// FullBatch is the number of commits in a message that does not wait for more. It and the times below are guesses.
	FullBatch = 3
	// BatchRecheck is how often a waiting batch is examined.
	BatchRecheck = 10 * time.Millisecond

	// messageOverhead is the size of a message besides its entries. sharedBytes a second are SharedRate messages with one small change.
	messageOverhead = 400
	sharedBytes     = SharedRate * (messageOverhead + 50)

	longBatch    = 100 * time.Millisecond // between its first and last commit
	maxBatchWait = 200 * time.Millisecond
)

// Batch describes an owner's unpublished commits on one topic. The zero value has none.
type Batch struct {
	Bytes int // of their entries

	commits     int
	first, last time.Time
	gap         time.Duration // between the first and the commit before it
	waits       bool
}

// Add records a commit whose entries have that size.
func (b *Batch) Add(bytes int, now time.Time) {
	if b.commits == 0 {
		b.first, b.gap = now, now.Sub(b.last)
	}
	b.Bytes, b.commits, b.last = b.Bytes+bytes, b.commits+1, now
}

// FillTime returns how long commits at the rate of b take to reach SteadyBytes, and at most PublishEvery. A longer wait would save
// less than a tenth of the bytes, and the message would take longer to cross a slow link.
func (b *Batch) FillTime() time.Duration {
	if b.Bytes == 0 {
		return PublishEvery
	}
	took := b.last.Sub(b.first) + min(b.gap, PublishEvery)
	return min(took*SteadyBytes/time.Duration(b.Bytes), PublishEvery)
}

// Clear records that the commits have been published.
func (b *Batch) Clear() { *b = Batch{last: b.last} }

// Sharing counts this node's messages on all topics but members. The zero value is ready to use.
type Sharing struct{ messages, bytes frequency }

// Sent records a message whose entries have that size.
func (s *Sharing) Sent(bytes int, now time.Time) {
	s.messages.add(1, now)
	s.bytes.add(float64(bytes), now)
}

// Delays reports whether b must wait for further commits, given that some receiver needs batches.
func (s *Sharing) Delays(b *Batch, now time.Time) bool {
	switch {
	case b.commits >= FullBatch, b.Bytes >= SteadyBytes: // more would save little
		return false
	case b.gap >= maxBatchWait: // the next commit would come too late
		return false
	case now.Sub(b.last) > 2*b.gap: // the writer has paused
		return false
	case b.last.Sub(b.first) >= longBatch, now.Sub(b.first) >= maxBatchWait:
		return false
	}
	// A batch that has begun to wait continues, or it would have been delayed without a gain.
	b.waits = b.waits || s.rate(now) > sharedBytes
	return b.waits
}

// rate returns the bytes a second of all messages.
func (s *Sharing) rate(now time.Time) float64 {
	return s.messages.add(0, now)*messageOverhead + s.bytes.add(0, now)
}

// IsExceeded reports whether some owner, which may be this node, sends clearly more than SharedRate on the topics of pacers.
func (s *Sharing) IsExceeded(pacers []*Pacer, now time.Time) bool {
	most, rates := s.messages.add(0, now), map[wire.ID]float64{}
	for _, p := range pacers {
		for owner, w := range p.writers {
			rates[owner] += w.messages.add(0, now)
			most = max(most, rates[owner])
		}
	}
	return most > SharedRate*5/4
}
