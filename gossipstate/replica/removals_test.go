package replica

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestRemovalsKeepTheNewestWithTheirSources(t *testing.T) {
	const total = 2*wire.MaxEntries + 10
	tt := &topicState{Topic: &holder.Topic{Name: "main"}}
	nth := func(i int) (removalKey, removal) {
		source := removalSource{owner: gossipstate.ID{byte(i / 3)}, cause: CauseForgotten}
		return tt.removalKey(source.owner, "~/"+strconv.Itoa(i)), removal{source, gossipstate.Clock(i), time.Unix(int64(i), 0)}
	}
	for i := range total {
		tt.removals.add(nth(i))
	}
	for i := range total {
		key, want := nth(i)
		got, ok := tt.removals.get(key)
		if require.Equal(t, i >= wire.MaxEntries, ok, i); ok {
			require.Equal(t, want, got)
		}
	}
}

func TestRemovalsOfOneKeyByChangingOwnersAreBounded(t *testing.T) {
	var all removals
	for i := range 3 * wire.MaxEntries {
		all.add(removalKey{}, removal{owner: gossipstate.ID{byte(i)}})
	}
	require.LessOrEqual(t, len(all.newer.sources), wire.MaxEntries)
}
