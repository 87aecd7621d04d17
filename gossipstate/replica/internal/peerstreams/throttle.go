// This file notices that a peer cannot keep up, and reduces its messages to a trickle: see readers.Lags.

package peerstreams

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
)

// All are guesses.
const (
	// A peer lags once writes to it have blocked for maxBlocked. Each moment without a write cancels idleWeight moments of that,
	// so only a link that is almost never idle reaches it.
	maxBlocked = 3 * time.Second
	idleWeight = 10

	trickleRate     = 1024 // bytes per second
	minTricklePause = 250 * time.Millisecond
)

// throttle passes the RPCs for one peer to send.
type throttle struct {
	peer peer.ID
	lags func() *readers.Lags
	send func(framed []byte) (ok bool)

	turn       chan struct{} // guards the rest; it is held during send, which keeps RPCs in order
	blocked    time.Duration
	idleSince  time.Time
	trickleEnd time.Time
	nextDrip   time.Time
	withheld   []byte // an RPC with the latest message; nil unless a timer for drip is running
}

func newThrottle(p peer.ID, lags func() *readers.Lags, send func([]byte) bool) *throttle {
	t := &throttle{peer: p, lags: lags, send: send, turn: make(chan struct{}, 1)}
	if known := lags(); known != nil {
		t.trickleEnd = known.TrickleEnd(p)
	}
	return t
}

func (t *throttle) takeTurn() (end func()) {
	t.turn <- struct{}{}
	return func() { <-t.turn }
}

// write reports whether the stream is still open.
func (t *throttle) write(rpc []byte) bool {
	defer t.takeTurn()()
	began := time.Now()
	if began.Before(t.trickleEnd) {
		return t.sendParts(t.withholdMessages(rpc, began))
	}
	ok := t.sendParts(rpc)
	ended := time.Now()
	idle := min(began.Sub(t.idleSince), maxBlocked)
	t.blocked, t.idleSince = max(0, t.blocked-idleWeight*idle)+ended.Sub(began), ended
	if lags := t.lags(); t.blocked >= maxBlocked && lags != nil {
		lags.NoteLag(t.peer, ended)
		t.blocked, t.trickleEnd = 0, lags.TrickleEnd(t.peer)
	}
	return ok
}

func (t *throttle) sendParts(rpc []byte) bool {
	if len(rpc) == 0 {
		return true
	}
	for _, part := range frameForSending(rpc) {
		if !t.send(part) {
			return false
		}
	}
	return true
}

// withholdMessages returns rpc without its messages. The latest one is sent later, so that the last change before a pause is noticed.
func (t *throttle) withholdMessages(rpc []byte, now time.Time) (rest []byte) {
	for number, field := range fields(rpc) {
		if number != messageField {
			rest = append(rest, field...)
			continue
		}
		if t.withheld == nil {
			time.AfterFunc(max(minTricklePause, min(t.nextDrip.Sub(now), t.trickleEnd.Sub(now))), t.drip)
		}
		t.withheld = append(t.withheld[:0], field...)
	}
	return rest
}

// drip sends the withheld message.
func (t *throttle) drip() {
	defer t.takeTurn()()
	t.sendParts(t.withheld) // the next write notices that the stream has ended
	t.withheld, t.nextDrip = nil, time.Now().Add(time.Duration(len(t.withheld))*time.Second/trickleRate)
}
