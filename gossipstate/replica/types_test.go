package replica

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestEventKindsPrintAsWords(t *testing.T) {
	require.Equal(t, "[put deleted lost synced lagged EventKind(0) EventKind(6)]",
		fmt.Sprint([]EventKind{Put, Deleted, Lost, Synced, Lagged, 0, Lagged + 1}))
	require.Equal(t, "[put delete lost EventKind(0)]",
		fmt.Sprint([]gossipstate.EventKind{gossipstate.EventPut, gossipstate.EventDelete, gossipstate.EventLost, 0}))
}
