package replica

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// BenchmarkSet measures writing one key on a node with a store, including fsync, with various numbers of concurrent
// writers.
func BenchmarkSet(b *testing.B) {
	for _, writers := range []int{1, 8, 64} {
		b.Run(fmt.Sprintf("writers=%d", writers), func(b *testing.B) {
			topic := writable(b)
			work := make(chan int)
			var wg sync.WaitGroup
			for range writers {
				wg.Go(func() {
					for n := range work {
						if _, err := topic.Set(context.Background(), fmt.Sprintf("app/key-%03d", n%500), []byte(fmt.Sprint(n)), WriteOptions{}); err != nil {
							b.Error(err)
						}
					}
				})
			}
			n := 0
			for b.Loop() {
				work <- n
				n++
			}
			close(work)
			wg.Wait()
			b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "writes/s")
		})
	}
}

// writable returns a topic of a replica that has a store and no peers.
func writable(b *testing.B) *Topic {
	b.Helper()
	h, err := libp2p.New(libp2p.NoListenAddrs)
	require.NoError(b, err)
	return writableOn(b, h)
}

// writableOn returns a topic of a replica that has a store. It closes h when the benchmark ends.
func writableOn(b *testing.B, h host.Host) *Topic {
	b.Helper()
	st, _, err := store.Open(filepath.Join(b.TempDir(), "state.db"), time.Now())
	require.NoError(b, err)
	ctx, cancel := context.WithCancel(context.Background())
	gossip, err := pubsub.NewGossipSub(ctx, h)
	require.NoError(b, err)
	cfg := DefaultConfig("bench")
	cfg.FirstSync, cfg.Store = 0, st
	r, err := New(h, gossip, cfg)
	require.NoError(b, err)
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	b.Cleanup(func() {
		cancel()
		require.NoError(b, <-done)
		require.NoError(b, h.Close())
		require.NoError(b, st.Close())
	})
	<-r.Ready()
	topic, err := r.Topic("main")
	require.NoError(b, err)
	return topic
}

// BenchmarkOverwrite measures three connected nodes with stores, each with one writer. If they write the same keys, most
// writes replace a value that is not stored yet, and so store a batch first.
func BenchmarkOverwrite(b *testing.B) {
	for _, keys := range []string{"separate", "same"} {
		b.Run("keys="+keys, func(b *testing.B) {
			topics := connectedWritables(b, 3)
			b.ResetTimer()
			var wg sync.WaitGroup
			for i, topic := range topics {
				prefix := "app"
				if keys == "separate" {
					prefix = fmt.Sprint("app", i)
				}
				wg.Go(func() {
					for n := range b.N {
						if _, err := topic.Set(b.Context(), fmt.Sprint(prefix, "/", n%10), []byte(fmt.Sprint(n)), WriteOptions{}); err != nil {
							b.Error(err)
						}
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(len(topics)*b.N)/b.Elapsed().Seconds(), "writes/s")
		})
	}
}

// connectedWritables returns the topics of n replicas on loopback, once each has received a write of all others.
func connectedWritables(b *testing.B, n int) (topics []*Topic) {
	b.Helper()
	var hosts []host.Host
	for i := range n {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		require.NoError(b, err)
		topics = append(topics, writableOn(b, h))
		for _, other := range hosts {
			require.NoError(b, h.Connect(b.Context(), *host.InfoFromHost(other)))
		}
		hosts = append(hosts, h)
		_, err = topics[i].Set(b.Context(), fmt.Sprint("ready/", i), nil, WriteOptions{})
		require.NoError(b, err)
	}
	for _, topic := range topics {
		for i := range n {
			require.Eventually(b, func() bool {
				_, err := topic.Get(b.Context(), fmt.Sprint("ready/", i), "")
				return err == nil
			}, time.Minute, 10*time.Millisecond)
		}
	}
	return topics
}
