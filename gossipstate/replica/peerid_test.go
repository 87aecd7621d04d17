package replica

import (
	"crypto/sha256"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

func TestPeerOfAndOwnerOfAgreeWithLibp2p(t *testing.T) {
	for i := range 100 {
		owner := sha256.Sum256([]byte{byte(i)})
		key, err := crypto.UnmarshalEd25519PublicKey(owner[:])
		require.NoError(t, err)
		want, err := peer.IDFromPublicKey(key)
		require.NoError(t, err)
		require.Equal(t, want, PeerOf(owner))
		got, err := OwnerOf(want)
		require.NoError(t, err)
		require.EqualValues(t, owner, got)
		for _, malformed := range []peer.ID{want[1:], want[:len(want)-1], want + "x"} {
			_, err = OwnerOf(malformed)
			require.Error(t, err)
		}
	}
}
