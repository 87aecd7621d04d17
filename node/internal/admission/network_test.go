package admission

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func newPeer() peer.ID { return replica.PeerOf(invite.New().Key()) }

func tokenOf(network string, authority peer.ID) string {
	t := invite.New()
	t.Network, t.Authorities = network, []peer.ID{authority}
	return t.Encode()
}

func TestNetworkIsRememberedAcrossStarts(t *testing.T) {
	dir, self, first, successor := t.TempDir(), newPeer(), newPeer(), newPeer()
	start := func(s Settings, name string, authority peer.ID) Network {
		t.Helper()
		s.Dir, s.Name = dir, defaultNetwork
		n, err := Resolve(s, self)
		require.NoError(t, err)
		require.Equal(t, name, n.Name)
		require.Equal(t, []string{authority.String()}, n.Authorities)
		require.NoError(t, n.Save())
		return n
	}
	start(Settings{Invite: tokenOf("other", successor)}, "other", successor) // it never joins that one
	token := tokenOf("shop", first)
	n := start(Settings{Invite: token}, "shop", first)
	n.Joining = false
	require.NoError(t, n.Save())

	start(Settings{}, "shop", first)
	start(Settings{Private: true}, "shop", first)
	start(Settings{Invite: "@" + filepath.Join(dir, "deleted")}, "shop", first)
	start(Settings{Invite: token, Authorities: []string{successor.String()}}, "shop", successor)
	start(Settings{Invite: token}, "shop", successor)

	_, err := Resolve(Settings{Dir: dir, Name: defaultNetwork, Invite: tokenOf("shop", newPeer())}, self)
	require.ErrorContains(t, err, "another network")
	_, err = Resolve(Settings{Dir: dir, Name: "typo"}, self)
	require.ErrorContains(t, err, `private network "shop"`)
	for _, damaged := range []string{"", "{}", `{"network":"shop","authorities":["x"]}`} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, File), []byte(damaged), 0o600))
		_, err = Resolve(Settings{Dir: dir, Name: defaultNetwork}, self)
		require.ErrorContains(t, err, "cannot read this node's authorities")
	}
}
