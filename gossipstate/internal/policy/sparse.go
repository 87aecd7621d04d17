// This file batches the changes of an owner that spreads them over many topics.
//
// With 100 changes a second on 16 topics, those of one topic are 160 ms apart, so a window of PublishEvery merges none of them. Each
// then has its own digest and signatures, which take more than a slow link carries. While a receiver needs batches, the owner's topics
// therefore share SharedRate, and a change beyond that waits for the next ones of its topic.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// SharedRate is the number of messages a second up to which no change waits for others. Their digests and signatures take about
	// two thirds of a link of 256 kbit/s.
	SharedRate = 60
	// FullBatch is the number of commits in a message that does not wait for more. It and the times below are guesses.
	FullBatch = 3
	// BatchRecheck is how often a waiting batch is examined.
	BatchRecheck = 10 * time.Millisecond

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

// Clear records that the commits have been published.
func (b *Batch) Clear() { *b = Batch{last: b.last} }

// Sharing counts this node's messages on all topics but members. The zero value is ready to use.
type Sharing struct{ messages frequency }

// Sent records a message.
func (s *Sharing) Sent(now time.Time) { s.messages.add(1, now) }

// Delays reports whether b must wait for further commits, given that some receiver needs batches.
func (s *Sharing) Delays(b *Batch, now time.Time) bool {
	switch {
	case b.commits >= FullBatch, b.Bytes >= SteadyBytes: // more would save little
		return false
	case b.gap >= maxBatchWait: // the next commit would come too late
		return false
	case b.last.Sub(b.first) >= longBatch, now.Sub(b.first) >= maxBatchWait:
		return false
	}
	// A batch that has begun to wait continues, or it would have been delayed without a gain.
	b.waits = b.waits || s.messages.add(0, now) > SharedRate
	return b.waits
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
