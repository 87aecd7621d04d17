package api_test

import (
	"context"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

// Netcheck reports the path to any peer as relayed.
func (f *fakeLinks) Netcheck(_ context.Context, about peer.ID) (node.Netcheck, error) {
	c := node.Netcheck{Schema: "p2pnode.netcheck/v1", Status: node.CheckOK}
	if about != "" {
		c.Peer = &node.PeerCheck{ID: about.String(), Path: "relay"}
	}
	return c, nil
}

func TestLastNetcheckReturnsTheMostRecentResult(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	_, err := s.client.LastNetcheck(t.Context())
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	all, err := s.client.Netcheck(t.Context(), "")
	require.NoError(t, err)
	require.Nil(t, all.Peer)
	one, err := s.client.Netcheck(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, testPeer(2).String(), one.Peer.ID)
	last, err := s.client.LastNetcheck(t.Context())
	require.NoError(t, err)
	require.Equal(t, one, last)
	for who, code := range map[string]string{"nobody": node.CodeUnknownMember, "n1": node.CodeBadPeerID} {
		_, err = s.client.Netcheck(t.Context(), who)
		require.Equal(t, code, codeOf(t, err), who)
	}
}
