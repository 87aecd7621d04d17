package holder

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestCompactionMovesProofsWithoutChangingThem(t *testing.T) {
	var tt Topic
	proof := gossipstate.Equivocation{
		Loser:  wire.SignedDigest{Digest: []byte("a"), Signature: []byte("b")},
		Winner: wire.SignedDigest{Digest: []byte("c"), Signature: []byte("d")},
	}
	owners := []gossipstate.ID{{2}, {1}, {3}}
	for _, owner := range owners {
		tt.Evidence.Add(owner, proof)
	}
	tt.compactEvidence()
	require.Equal(t, owners, tt.Evidence.Owners())
	moved, _ := tt.Evidence.Get(owners[0])
	require.Equal(t, proof, moved)
	require.NotSame(t, &proof.Winner.Signature[0], &moved.Winner.Signature[0])
}
