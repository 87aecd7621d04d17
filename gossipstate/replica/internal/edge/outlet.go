// This file keeps pubsub's queue for a subscriber from overflowing.
//
// By default that queue holds 32 RPCs of any size, and pubsub drops further ones. It fills while a connection is in slow start, and
// until a slow link has been noticed. So while several RPCs wait there, further messages gather here and share one RPC. They would
// have waited in the queue anyway.

package edge

import (
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/peerstreams"
)

// All are guesses.
const (
	// crowdedFrom is the number of unsent RPCs from which messages gather.
	crowdedFrom = 8
	// A gathered RPC leaves within recheckEvery once there are fewer. It leaves after maxHeld in any case, since their number is an estimate.
	recheckEvery = 5 * time.Millisecond
	maxHeld      = 250 * time.Millisecond
)

// outlet passes the RPCs for one subscriber to pubsub, in order. It counts in bytes of the messages for that subscriber, from the first.
type outlet struct {
	ends   [crowdedFrom]int64 // where each of the latest RPCs ends
	oldest int                // index in ends

	held    *pubsub.RPC // nil if there is none
	heldEnd int64
	heldAt  time.Time
}

// isCrowded reports whether crowdedFrom RPCs are unsent, if the connection has sent that many bytes.
func (o *outlet) isCrowded(sent int64) bool { return sent < o.ends[o.oldest] }

// add takes an RPC that ends at end. If that does not fit into the held one, it returns the held one, which must leave now.
func (o *outlet) add(rpc *pubsub.RPC, end int64, now time.Time) (full *pubsub.RPC) {
	if o.held != nil && !canShare(o.held, rpc) {
		full = o.flush()
	}
	if o.held == nil {
		o.held, o.heldAt = rpc, now
	} else {
		o.held.Publish = append(o.held.Publish, rpc.Publish...)
	}
	o.heldEnd = end
	return full
}

// canShare reports whether a subscriber accepts the messages of a and b in one RPC.
func canShare(a, b *pubsub.RPC) bool {
	if len(a.Publish)+len(b.Publish) > maxBatch {
		return false
	}
	return proto.Size(&a.RPC)+proto.Size(&b.RPC) <= peerstreams.MaxSent
}

// release returns the held RPC, or nil if it should gather further messages.
func (o *outlet) release(crowded bool, now time.Time) *pubsub.RPC {
	if crowded && now.Sub(o.heldAt) < maxHeld {
		return nil
	}
	return o.flush()
}

func (o *outlet) flush() *pubsub.RPC {
	rpc := o.held
	o.held, o.ends[o.oldest], o.oldest = nil, o.heldEnd, (o.oldest+1)%crowdedFrom
	return rpc
}
