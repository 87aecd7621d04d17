package gossipstate

import (
	"crypto/ed25519"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestALargeStateRemembersMoreContests(t *testing.T) {
	const keys = 12 * minContests
	s := New(DefaultConfig(wire.Domain{Network: "test", Topic: "main", Large: true}))
	write := func(owner byte, count int) {
		key := ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), owner))
		mutations := make([]Mutation, count)
		for i := range mutations {
			mutations[i].Key = fmt.Sprint("key/", i)
		}
		self := Self{ID: ID(key.Public().(ed25519.PublicKey)), Generation: 1}
		p, err := s.Prepare(self, mutations, func(m []byte) []byte { return ed25519.Sign(key, m) }, time.Unix(1_700_000_000, 0), 0)
		require.NoError(t, err)
		s.Install(p)
	}
	write(1, keys)
	before := s.Contests()
	write(2, keys/keysPerContest)
	changed, complete := s.ContestedSince(before)
	require.True(t, complete)
	require.Equal(t, keys/keysPerContest, len(changed))

	write(3, keys/keysPerContest)
	_, complete = s.ContestedSince(before)
	require.False(t, complete, "the memory for contests is bounded")
}
