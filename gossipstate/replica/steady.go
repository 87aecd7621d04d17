// This file tells the followers and readers that accept policy.SteadyRate from those of releases that do not.

package replica

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

// steadyProtocol has no streams. Every replica lists it in identify: a follower has no description, and a joining member looks like a
// follower until its description has arrived.
func (r *Replica) steadyProtocol() protocol.ID {
	return protocol.ID(namePrefix + r.cfg.Network + "/steady/1.0.0")
}

// advertiseSteadyRate lists steadyProtocol until stop is called.
func (r *Replica) advertiseSteadyRate() (stop func()) {
	r.bare.SetStreamHandler(r.steadyProtocol(), func(s network.Stream) { _ = s.Reset() })
	return func() { r.bare.RemoveStreamHandler(r.steadyProtocol()) }
}

// servesSlowFollower reports whether a gossipsub peer that is no member accepts only policy.RumorRate.
func (t *loop) servesSlowFollower() bool {
	for _, tt := range t.topics {
		for p, owner := range tt.subscribers {
			if !t.view.IsMember(owner) && t.r.runsReplica(p) && !t.r.speaks(p, t.r.steadyProtocol()) {
				return true
			}
		}
	}
	return false
}

// runsReplica reports whether identify shows that p is more than a plain subscriber, which has no rate limit.
func (r *Replica) runsReplica(p peer.ID) bool {
	stored, _ := r.host.Peerstore().Get(p, "AgentVersion") // nil before identify
	agent, _ := stored.(string)
	return strings.HasPrefix(agent, "p2pnode/") || r.speaks(p, r.syncProtocol())
}
