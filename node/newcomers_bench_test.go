package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
)

// BenchmarkNewcomers times 200 followers that fetch all keys from one member at once, and meanwhile the delay of that member's
// changes at another. All share one process, so the followers' own checks take most of its cores.
//
//	go test ./node -run '^$' -bench Newcomers -benchtime 1x -timeout 15m
func BenchmarkNewcomers(b *testing.B) {
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("feed/", keys), func(b *testing.B) { benchNewcomers(b, startFeed(b, 2, func(*Config) {}), keys) })
		b.Run(fmt.Sprint("unlisted/", keys), func(b *testing.B) {
			first, cfg := start(b, localConfig(b, "first")), localConfig(b, "second")
			cfg.Network.Bootstrap = []string{first.address()}
			benchNewcomers(b, []*running{first, start(b, cfg)}, keys)
		})
	}
}

func benchNewcomers(b *testing.B, members []*running, keys int) {
	const followers, batch = 200, 1000
	ctx := b.Context()
	writer, err := members[0].Topic("")
	require.NoError(b, err)
	for first := 0; first < keys; first += batch {
		var writes []gossipstate.Mutation
		for i := range batch {
			writes = append(writes, gossipstate.Mutation{Key: fmt.Sprint("price/", first+i), Value: fmt.Append(nil, "value ", i)})
		}
		_, err := writer.Write(ctx, writes...)
		require.NoError(b, err)
	}
	link, err := members[0].Link(ctx, "")
	require.NoError(b, err)
	link.Peers = link.Peers[:1]
	other, err := members[1].Topic("")
	require.NoError(b, err)
	members[1].awaitValue(b, fmt.Sprint("price/", keys-1), fmt.Sprint("value ", batch-1))

	var own delays
	go func() {
		for event, err := range other.Watch(ctx, "tea") {
			if err == nil && event.Kind == replica.Put {
				own.note(event.New.Value)
			}
		}
	}()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for ; writing.Err() == nil; time.Sleep(time.Second) {
			_, _ = writer.Set(writing, "tea", fmt.Append(nil, stampPrefix, time.Now().UnixNano()), replica.WriteOptions{})
		}
	}()
	for b.Loop() {
		var crowd sync.WaitGroup
		for range followers {
			h := lightHost(b, libp2p.NoListenAddrs)
			crowd.Go(func() {
				defer h.Close()
				if topic, err := subscriber.Open(ctx, link.String(), subscriber.Config{Host: h}); assert.NoError(b, err) {
					assert.NoError(b, topic.Close())
				}
			})
		}
		crowd.Wait()
	}
	all := slices.Sorted(slices.Values(own.take()))
	require.NotEmpty(b, all)
	b.ReportMetric(all[len(all)/2].Seconds()*1000, "member-median-ms")
	b.ReportMetric(all[len(all)-1].Seconds()*1000, "member-slowest-ms")
}
