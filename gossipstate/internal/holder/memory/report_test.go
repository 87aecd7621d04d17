package memory

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestTheValueOfTheFullKeyIsBounded(t *testing.T) {
	owners := make([]gossipstate.ID, 2*maxFullOwners)
	for i := range owners {
		owners[i] = gossipstate.ID{byte(len(owners) - i)}
	}
	require.Nil(t, encodeFull(4<<20, nil))
	require.Equal(t, "0000000000400000"+"3f00000000000000"+"4000000000000000", fmt.Sprintf("%x", encodeFull(4<<20, owners[:2])))
	value := encodeFull(4<<20, owners)
	for i, owner := range owners {
		limit, named := fullNames(value, owner)
		require.Equal(t, i < maxFullOwners, named)
		require.Equal(t, named, limit == 4<<20)
	}
	for _, malformed := range [][]byte{nil, value[:5], value[:8], value[:len(value)-1], bytes.Repeat(value, 2)} {
		_, named := fullNames(malformed, owners[maxFullOwners-1])
		require.False(t, named)
	}
}
