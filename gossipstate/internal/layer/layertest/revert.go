package layertest

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// GiveLostWrites gives holder a later state of n's main topic, with one commit for each mutation. It is as if n had made those
// writes, and had then been reverted to its present state. The two nodes should be partitioned.
func (n *Node) GiveLostWrites(holder *Node, mutations ...gossipstate.Mutation) {
	t, domain := n.c.t, wire.Domain{Network: networkName, Topic: n.Main.Name()}
	lost, saved := n.copyOwn(domain)
	self := gossipstate.Self{ID: saved.Owner, Generation: saved.Generation, Lineage: true}
	sign := func(message []byte) []byte {
		signature, err := n.Key.Sign(message)
		require.NoError(t, err)
		return signature
	}
	for _, m := range mutations {
		pending, err := lost.Prepare(self, []gossipstate.Mutation{m}, sign, time.Now(), 0)
		require.NoError(t, err)
		lost.Install(pending)
	}
	var updates [][]byte
	for _, u := range lost.Updates(wire.Want{Owner: self.ID}, wire.MaxFrame) {
		updates = append(updates, wire.MarshalUpdate(&u))
	}
	snapshot, err := replica.OpenSnapshot(domain.Network, domain.Topic, updates, time.Now())
	require.NoError(t, err)
	result, err := holder.Import(false).Add(t.Context(), snapshot)
	require.NoError(t, err)
	require.Equal(t, replica.ImportApplied, result)
}

// copyOwn returns a State with a copy of n's own keys, and its digest.
func (n *Node) copyOwn(domain wire.Domain) (*gossipstate.State, gossipstate.Digest) {
	t, state := n.c.t, gossipstate.New(gossipstate.DefaultConfig(domain))
	for snapshot, err := range n.Export(t.Context(), replica.ExportOptions{Topic: domain.Topic}) {
		if require.NoError(t, err); snapshot.Owner() != n.ID || snapshot.Topic() != domain.Topic {
			continue
		}
		for _, encoded := range snapshot.Updates() {
			u, err := wire.UnmarshalUpdate(encoded)
			require.NoError(t, err)
			verified, err := wire.Verify(domain, u)
			require.NoError(t, err)
			_, err = state.Apply(&verified, gossipstate.ID{}, time.Now())
			require.NoError(t, err)
		}
		return state, snapshot.Digest()
	}
	require.FailNow(t, "the node has written nothing")
	return nil, gossipstate.Digest{}
}
