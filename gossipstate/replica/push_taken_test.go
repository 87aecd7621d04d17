package replica

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func numberedMessage(n int) (signature [64]byte, owner wire.ShortID) {
	binary.BigEndian.PutUint64(signature[:], uint64(n))
	return signature, wire.ID(signature[:32]).Short()
}

func TestTakenMessagesRecognizesTheLatestAndForgetsOldOnes(t *testing.T) {
	var taken takenMessages
	for n := range 5 * takenGeneration {
		signature, owner := numberedMessage(n)
		_, found := taken.owner(signature)
		require.False(t, found, "message %d is new", n)
		taken.add(signature, owner)

		signature, want := numberedMessage(max(0, n-takenGeneration+1))
		got, found := taken.owner(signature)
		require.True(t, found, "after message %d", n)
		require.Equal(t, want, got)

		signature, _ = numberedMessage(n - 2*takenGeneration)
		_, found = taken.owner(signature)
		require.False(t, found, "after message %d", n)
	}
}
