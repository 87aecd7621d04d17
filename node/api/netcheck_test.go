package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func TestLastNetcheckReturnsTheMostRecentResult(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	_, err := s.client.LastNetcheck(t.Context())
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	all, err := s.client.Netcheck(t.Context(), "")
	require.NoError(t, err)
	require.Nil(t, all.Peer)
	n2 := joinedNode(t, s.node, "n2")
	one, err := s.client.Netcheck(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, n2.Info().ID.String(), one.Peer.ID)
	last, err := s.client.LastNetcheck(t.Context())
	require.NoError(t, err)
	require.Equal(t, one, last)
	for who, code := range map[string]string{"nobody": node.CodeUnknownMember, "n1": node.CodeBadPeerID} {
		_, err = s.client.Netcheck(t.Context(), who)
		require.Equal(t, code, codeOf(t, err), who)
	}
}
