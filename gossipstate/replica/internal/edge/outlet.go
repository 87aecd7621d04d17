// This file keeps pubsub's queue for a subscriber from overflowing.
//
// By default that queue holds 32 RPCs of any size, and pubsub drops further ones. It fills while a connection is in slow start, and
// until a slow link has been noticed. So while several RPCs wait there, further ones wait here.
//
// They are merged only if they have waited long. After a lost packet, a subscriber gets many RPCs at once, and large ones would
// then overflow its queue for validation.

package edge

import (
	"slices"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/peerstreams"
)

// All are guesses.
const (
	// crowdedFrom is the number of unsent RPCs from which further ones are held. It leaves room for the IDONTWANT that pubsub queues
	// for its mesh whenever it signs a message of 1 KiB or more.
	crowdedFrom = 6
	// A held RPC leaves within recheckEvery once there are fewer. It leaves after maxHeld in any case, since their number is an estimate.
	recheckEvery = 5 * time.Millisecond
	maxHeld      = 500 * time.Millisecond
)

// outlet passes the RPCs for one subscriber to pubsub, in order. It counts in bytes of the messages for that subscriber, from the first.
type outlet struct {
	ends   [crowdedFrom]int64 // where each of the latest RPCs that have left ends
	oldest int                // index in ends
	held   []heldRPC          // oldest first
}

type heldRPC struct {
	rpc   *pubsub.RPC
	end   int64
	since time.Time
}

// isCrowded reports whether crowdedFrom RPCs are unsent, if the connection has sent that many bytes.
func (o *outlet) isCrowded(sent int64) bool { return sent < o.ends[o.oldest] }

// add takes an RPC that ends at end.
func (o *outlet) add(rpc *pubsub.RPC, end int64, now time.Time) {
	o.held = append(o.held, heldRPC{rpc, end, now})
}

// release returns the next RPC, or nil if it must wait. The outlet must hold one.
func (o *outlet) release(crowded bool, now time.Time) *pubsub.RPC {
	overdue := now.Sub(o.held[0].since) >= maxHeld
	if crowded && !overdue {
		return nil
	}
	rpc, taken := o.held[0].rpc, 1
	for overdue && taken < len(o.held) && canShare(rpc, o.held[taken].rpc) {
		rpc.Publish = append(rpc.Publish, o.held[taken].rpc.Publish...)
		taken++
	}
	o.ends[o.oldest], o.oldest = o.held[taken-1].end, (o.oldest+1)%crowdedFrom
	o.held = slices.Delete(o.held, 0, taken)
	return rpc
}

// canShare reports whether a subscriber accepts the messages of a and b in one RPC.
func canShare(a, b *pubsub.RPC) bool {
	if len(a.Publish)+len(b.Publish) > maxBatch {
		return false
	}
	return proto.Size(&a.RPC)+proto.Size(&b.RPC) <= peerstreams.MaxSent
}
