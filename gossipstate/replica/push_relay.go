// This file keeps a push stream within the byte limit of a relay.

package replica

import (
	"math"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// frameOverhead is about what the length prefix, yamux and TLS add to a frame.
const frameOverhead = 40

// pushBudget is how many more bytes a push stream may send.
type pushBudget int64

// budgetOf returns half of what a relay lets c carry. The rest is for beats and syncs, since the relay ends c at its limit.
func budgetOf(c network.Conn) pushBudget {
	if limit, _ := c.Stat().Extra[client.StatLimitData].(uint64); limit > 0 {
		return pushBudget(limit / 2)
	}
	return math.MaxInt64
}

// encode returns the bytes to send for f, or nil, and deducts them. If f does not fit, its changes are left to syncs,
// which merge and compress them. The rest is still sent, because the peer's own pushes depend on it.
func (b *pushBudget) encode(f *wire.PushFrame) []byte {
	data := wire.MarshalPushFrame(f)
	if pushBudget(len(data)) > *b {
		if f.Ask == 0 && f.Ack == 0 && len(f.Grafts) == 0 {
			return nil
		}
		data = wire.MarshalPushFrame(&wire.PushFrame{Topic: f.Topic, Grafts: f.Grafts, Ask: f.Ask, Ack: f.Ack})
	}
	*b -= pushBudget(len(data) + frameOverhead)
	return data
}
