// This file lets readers use the relay service of a node, so that they reach the members behind NATs.

package replica

import (
	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/readers"
)

// relayForReader handles a hop stream of a non-member. A request for a connection to a member makes the peer a reader,
// whichever topics this node holds, and goes to relay. Any other request goes to guarded, which serves only members.
func (r *Replica) relayForReader(s network.Stream, relay, guarded network.StreamHandler) {
	hop, err := readers.ReadHop(s)
	if err != nil {
		_ = s.Reset()
		return
	}
	if !r.gate.Admits(hop.Target) {
		guarded(hop)
		return
	}
	if r.addReader(s.Conn(), true) != nil {
		hop.Refuse()
		r.gate.updateExchange(s.Conn(), func(v *exchangeState) { v.referred = true })
		return
	}
	circuit, refusal := r.readers.AddCircuit(hop)
	if refusal != nil {
		r.noteRefusedReader(s.Conn(), refusal)
		hop.Refuse()
		return
	}
	relay(circuit)
}
