package replica

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func numberedMessage(n int) (signature [64]byte, version wire.PushVersion) {
	binary.BigEndian.PutUint64(signature[:], uint64(n))
	return signature, wire.PushVersion{Owner: wire.ID(signature[:32]).Short(), Version: 1}
}

func TestTakenMessagesRecognizesTheLatestAndForgetsOldOnes(t *testing.T) {
	var taken takenMessages
	for n := range 5 * takenGeneration {
		signature, version := numberedMessage(n)
		_, found := taken.version(signature)
		require.False(t, found, "message %d is new", n)
		taken.add(signature, version)

		signature, want := numberedMessage(max(0, n-takenGeneration+1))
		got, found := taken.version(signature)
		require.True(t, found, "after message %d", n)
		require.Equal(t, want, got)

		signature, _ = numberedMessage(n - 2*takenGeneration)
		_, found = taken.version(signature)
		require.False(t, found, "after message %d", n)
	}
}

func TestTakenMessagesReleasesItsMemoryAfterAgeingTwice(t *testing.T) {
	var taken takenMessages
	signature, version := numberedMessage(1)
	taken.add(signature, version)
	taken.age()
	_, found := taken.version(signature)
	require.True(t, found)
	taken.age()
	require.Nil(t, taken.newer)
	require.Nil(t, taken.older)
}
