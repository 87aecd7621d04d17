package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestKeysOfLayersAreHiddenAndReadOnly(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	ctx, key := t.Context(), gossipstate.LayerPrefix+"test"
	topic, err := n.Replica().Topic("")
	require.NoError(t, err)
	_, err = topic.Set(ctx, key, []byte("of a layer"), replica.WriteOptions{})
	require.NoError(t, err)
	_, err = client.Set(ctx, "~/mine", []byte("of the user"), WriteOptions{})
	require.NoError(t, err)

	for prefix, want := range map[string]string{"": "~/mine", "~/": "~/mine", "~/.p2pnode": key, gossipstate.LayerPrefix: key} {
		listed, err := client.List(ctx, ListOptions{Prefix: prefix})
		require.NoError(t, err)
		require.Len(t, listed, 1, "prefix %q", prefix)
		require.Equal(t, want, listed[0].Key)
	}

	_, err = client.Set(ctx, key, nil, WriteOptions{})
	require.Equal(t, node.CodeReservedKey, codeOf(t, err))
	_, err = client.Delete(ctx, key, WriteOptions{})
	require.Equal(t, node.CodeReservedKey, codeOf(t, err))
}
