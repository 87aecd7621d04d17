package api

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestWatchersShareTheEncodingOfAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache eventCache
		cached := func() int {
			cache.mu.Lock()
			defer cache.mu.Unlock()
			return len(cache.events)
		}
		encodings := 0
		get := func(key eventKey, size int) {
			b, err := cache.get(key, size, func() ([]byte, error) { encodings++; return fmt.Append(nil, key), nil })
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(key), string(b))
		}
		for range 100 {
			for _, key := range []eventKey{{"a", 1, EventPut, false}, {"a", 1, EventPut, true}, {"b", 1, EventPut, true}, {"a", 2, EventPut, true}} {
				get(key, 10)
			}
		}
		require.Equal(t, 4, encodings)
		for seq := range uint64(2 * cachedEvents) {
			get(eventKey{"a", seq, EventPut, false}, 1)
		}
		require.Equal(t, cachedEvents, cached())
		get(eventKey{"c", 1, EventPut, false}, cachedEventBytes)
		require.Equal(t, 1, cached())

		time.Sleep(cachedEventsFor)
		synctest.Wait()
		require.Zero(t, cached())
	})
}

func TestPagesSkipTheKeysOfLayers(t *testing.T) {
	n, client, _ := realNode(t)
	topic, err := n.Topic("")
	require.NoError(t, err)
	mutations := []gossipstate.Mutation{{Key: "a"}, {Key: "~/z"}}
	for i := range 2*listPage + 10 {
		mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint(gossipstate.LayerPrefix, "test/", i)})
	}
	_, err = topic.Write(t.Context(), mutations...)
	require.NoError(t, err)
	values, err := client.List(t.Context(), ListOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "~/z"}, list(values, func(v Value) string { return v.Key }))
	values, err = client.List(t.Context(), ListOptions{Prefix: gossipstate.LayerPrefix + "test/"})
	require.NoError(t, err)
	require.Len(t, values, 2*listPage+10)
}
