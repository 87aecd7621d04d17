// This file decides when each waiting message leaves.
//
// A receiver validates concurrently, behind a queue of 32 messages by default. It would drop part of a larger burst, and reorder
// messages that arrive together. Only the order within one topic matters, so topics take turns, and none waits for another's backlog.

package edge

import (
	"slices"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// maxQueued bounds the bytes that wait for pubsub, and maxWaiting the messages of one lane.
	maxQueued  = 8 << 20
	maxWaiting = 2048

	// Within batchGap, at most maxBatch messages leave. A lane sends at most maxOfLane of them, which have different authors.
	// Guesses; they allow 16 topics their highest rate.
	batchGap  = 2 * time.Millisecond
	maxBatch  = 16
	maxOfLane = 8
)

// delivery is a message for some peers.
type delivery struct {
	message  *pubsubpb.Message
	to       []peer.ID
	thinned  bool         // the peers are on slow links
	versions wire.Version // how many the message has; set only if thinned
}

func (d *delivery) author() peer.ID { return peer.ID(d.message.From) }

// laneID names the deliveries that leave in the order of their arrival.
type laneID struct {
	topic   string
	thinned bool
}

func (d *delivery) lane() laneID { return laneID{d.message.GetTopic(), d.thinned} }

type lane struct {
	id      laneID
	waiting []*delivery // never empty
}

type departure struct {
	lane   laneID
	author peer.ID
	at     time.Time
}

// backlog holds the deliveries that have not left yet. The zero value is empty.
type backlog struct {
	lanes    []*lane     // in the order of their turns
	recent   []departure // within batchGap, oldest first
	bytes    int
	messages int

	previous peer.ID // the author of the latest delivery
	// urgent is set if more deliveries could not share a batch with the waiting ones, so that it is useless to wait for them.
	urgent bool
}

// add queues d, unless the backlog is full.
func (b *backlog) add(d *delivery) bool {
	if b.bytes > maxQueued {
		return false
	}
	at := slices.IndexFunc(b.lanes, func(l *lane) bool { return l.id == d.lane() })
	if at < 0 {
		at, b.lanes = len(b.lanes), append(b.lanes, &lane{id: d.lane()})
	}
	l := b.lanes[at]
	if len(l.waiting) == maxWaiting {
		return false
	}
	b.urgent = b.urgent || b.endsBatch(l, d)
	l.waiting, b.previous = append(l.waiting, d), d.author()
	b.bytes += len(d.message.Data)
	b.messages++
	return true
}

// endsBatch reports whether d, which is about to join l, makes the backlog urgent.
func (b *backlog) endsBatch(l *lane, d *delivery) bool {
	switch {
	case d.author() == b.previous: // a lone writer
		return true
	case b.messages >= maxBatch, len(l.waiting) >= maxOfLane:
		return true
	}
	return slices.ContainsFunc(l.waiting, func(other *delivery) bool { return other.author() == d.author() })
}

// take removes the deliveries that may leave now. next is when more may, or zero if none is left.
func (b *backlog) take(now time.Time) (due []*delivery, next time.Time) {
	b.recent = slices.DeleteFunc(b.recent, func(d departure) bool { return now.Sub(d.at) >= batchGap })
	for len(b.recent) < maxBatch {
		at := slices.IndexFunc(b.lanes, b.maySend)
		if at < 0 {
			break
		}
		d := b.pop(at)
		due, b.recent = append(due, d), append(b.recent, departure{d.lane(), d.author(), now})
	}
	if b.messages == 0 {
		b.urgent = false
		return due, time.Time{}
	}
	return due, b.recent[0].at.Add(batchGap)
}

// maySend reports whether the recent departures of l allow its next one.
func (b *backlog) maySend(l *lane) bool {
	sent := 0
	for _, d := range b.recent {
		if d.lane != l.id {
			continue
		}
		if d.author == l.waiting[0].author() {
			return false
		}
		sent++
	}
	return sent < maxOfLane
}

// pop removes the first delivery of a lane, and gives that lane the last turn.
func (b *backlog) pop(at int) *delivery {
	l := b.lanes[at]
	d := l.waiting[0]
	l.waiting[0] = nil
	l.waiting = l.waiting[1:]
	if b.lanes = slices.Delete(b.lanes, at, at+1); len(l.waiting) > 0 {
		b.lanes = append(b.lanes, l)
	}
	b.bytes -= len(d.message.Data)
	b.messages--
	return d
}
