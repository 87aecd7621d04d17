package replica

import (
	"crypto/sha256"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

func TestPeerOfAgreesWithLibp2p(t *testing.T) {
	for i := range 100 {
		owner := sha256.Sum256([]byte{byte(i)})
		key, err := crypto.UnmarshalEd25519PublicKey(owner[:])
		require.NoError(t, err)
		want, err := peer.IDFromPublicKey(key)
		require.NoError(t, err)
		require.Equal(t, want, PeerOf(owner))
	}
}
