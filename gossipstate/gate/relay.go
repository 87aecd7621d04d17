// This file lets readers use the relay service of a node, so that they reach the members behind NATs.

package gate

import (
	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
)

// relayForReader handles a hop stream of a non-member. A request for a connection to a member makes the peer a reader,
// whichever topics this node holds, and goes to relay. Any other request goes to guarded, which serves only members.
func (g *Gate) relayForReader(s network.Stream, relay, guarded network.StreamHandler) {
	hop, err := readers.ReadHop(s)
	if err != nil {
		_ = s.Reset()
		return
	}
	if !g.Admits(hop.Target) {
		guarded(hop)
		return
	}
	if g.AddReader(s.Conn(), true) != nil {
		hop.Refuse()
		g.Refer(s.Conn(), true)
		return
	}
	circuit, refusal := g.attached.Load().Readers.AddCircuit(hop)
	if refusal != nil {
		g.noteRefusedReader(g.attached.Load().Readers, s.Conn(), refusal)
		hop.Refuse()
		return
	}
	relay(circuit)
}
