// This file tells members of release 0.9 that this replica accepts policy.SteadyRate. They otherwise make all steady writers batch.

package replica

import (
	"github.com/libp2p/go-libp2p/core/network"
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
