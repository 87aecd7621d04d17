package eventcache

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestWatchersShareTheEncodingOfAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache Cache
		cached := func() int {
			cache.mu.Lock()
			defer cache.mu.Unlock()
			return len(cache.events)
		}
		encodings := 0
		get := func(key Key, size int) {
			b, err := cache.Get(key, size, func() ([]byte, error) { encodings++; return fmt.Append(nil, key), nil })
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(key), string(b))
		}
		for range 100 {
			for _, key := range []Key{{"a", 1, "put", false}, {"a", 1, "put", true}, {"b", 1, "put", true}, {"a", 2, "put", true}} {
				get(key, 10)
			}
		}
		require.Equal(t, 4, encodings)
		for seq := range uint64(2 * cachedEvents) {
			get(Key{"a", seq, "put", false}, 1)
		}
		require.Equal(t, cachedEvents, cached())
		get(Key{"c", 1, "put", false}, cachedEventBytes)
		require.Equal(t, 1, cached())

		synctest.Sleep(cachedEventsFor)
		require.Zero(t, cached())
	})
}
