// This file holds the flow control of a stream. Transports and relays buffer megabytes, behind which beats would wait, and
// which hide from the sender whether anything arrives. So the receiver acknowledges what it reads.

package session

import (
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// ackBytes is what one acknowledgement, an empty frame, stands for. Less than that is no progress.
	ackBytes = policy.ProgressBytes
	// minWindow is how much may always be unacknowledged: a quarter of a second at 128 kbit/s.
	minWindow = 2 * ackBytes
	// firstWindow replaces it until the round trip is known. It is about the initial window of TCP.
	firstWindow = 6 * ackBytes
	// queueTarget is the queueing delay that a transfer may add to that, besides one and a half round trips. Guess.
	queueTarget = 100 * time.Millisecond
	// maxRoundTrip is that of a satellite link.
	maxRoundTrip = 750 * time.Millisecond
	// slowestRate is the rate, in bytes per second, that is assumed for a peer that sends no acknowledgements.
	slowestRate = 8 << 10
)

// window holds the acknowledgements of both directions.
type window struct {
	on      bool
	writing bool // no acknowledgement may be sent, because it would split a frame
	owed    int  // acknowledgements
	unacked int  // bytes; if on is false, those written since the peer's last frame

	roundTrip time.Duration // the wait for the first acknowledgement
	recent    []time.Time   // when the latest acknowledgements came
}

// room returns how many bytes may be written. The window grows in each round trip until a queue forms.
func (w *window) room(now time.Time) int {
	if w.roundTrip == 0 {
		return firstWindow - w.unacked
	}
	for len(w.recent) > 0 && now.Sub(w.recent[0]) > w.roundTrip*3/2+queueTarget {
		w.recent = w.recent[1:]
	}
	return minWindow + len(w.recent)*ackBytes - w.unacked
}

// drainTime returns how long the written bytes may take to arrive without any sign of progress.
func (w *window) drainTime() time.Duration {
	if w.on {
		return 0
	}
	return transferTime(min(w.unacked, wire.MaxFrame))
}

func transferTime(bytes int) time.Duration { return time.Duration(bytes/slowestRate) * time.Second }

// Acknowledge turns flow control on. Both sides call it while nothing is in transit.
func (f *Framer) Acknowledge() {
	f.window, f.source.partial = window{on: true}, 0
}

// received handles the arrival of some units of ackBytes.
func (f *Framer) received(units int) {
	_ = f.renewReadDeadline() // a broken stream fails the next read
	if w := &f.window; w.on {
		if w.owed += units; !w.writing {
			_ = f.writePiece(make([]byte, w.owed)) // the peer may have closed the stream after its last frame
			w.owed = 0
		}
	}
	f.progress(units * ackBytes)
}

// takeAcks waits for the peer's next byte, and consumes the acknowledgements that have arrived. It returns false if a frame is next.
func (f *Framer) takeAcks() (bool, error) {
	if err := f.renewReadDeadline(); err != nil {
		return false, err
	}
	if _, err := f.ahead.Peek(1); err != nil {
		return false, err
	}
	w, now := &f.window, time.Now()
	buffered, _ := f.ahead.Peek(f.ahead.Buffered())
	acks := 0
	for acks < len(buffered) && buffered[acks] == 0 {
		acks, w.recent = acks+1, append(w.recent, now)
	}
	if acks == 0 {
		return false, nil
	}
	if w.unacked -= acks * ackBytes; w.unacked < 0 {
		return false, fmt.Errorf("%w: acknowledgement of unsent bytes", wire.ErrMalformed)
	}
	_, _ = f.ahead.Discard(acks)
	f.progress(acks * ackBytes)
	return true, nil
}

// awaitRoom returns how many bytes to write next.
func (f *Framer) awaitRoom() (int, error) {
	for w := &f.window; w.on; {
		start := time.Now()
		if room := w.room(start); room > 0 {
			return room, nil
		}
		acked, err := f.takeAcks()
		if err != nil {
			return 0, err
		}
		if !acked {
			break // the peer has sent its next request already
		}
		if w.roundTrip == 0 {
			w.roundTrip = min(max(time.Since(start), time.Microsecond), maxRoundTrip)
		}
	}
	return wire.MaxFrame, nil
}
