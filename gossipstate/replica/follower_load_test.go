package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Three nodes set and delete the same keys, with values of up to 64 KiB. Halfway, the follower's only node restarts on its address.
func TestAFollowerHoldsTheNodesStateAfterMixedWritesAndARestart(t *testing.T) {
	writes := 10_000
	if testing.Short() {
		writes = 500
	}
	synctest.Test(t, func(t *testing.T) {
		c, rng := newCluster(t), newRand(t)
		nodes, follower := []*node{c.start(), c.start(), c.start()}, c.start(asFollower())
		c.line(follower, nodes[0], nodes[1], nodes[2])
		for i := range writes {
			if i == writes/2 {
				nodes[0] = c.restartInPlace(nodes[0])
				c.connect(nodes[0], nodes[1])
			}
			topic, key, size := nodes[rng.IntN(len(nodes))].topic(t), fmt.Sprint("small", rng.IntN(500)), rng.IntN(500)
			if rng.IntN(50) == 0 {
				key, size = fmt.Sprint("large", rng.IntN(8)), min(rng.IntN(2*wire.MaxValue), wire.MaxValue)
			}
			var err error
			if rng.IntN(5) > 0 {
				_, err = topic.Set(t.Context(), key, bytes.Repeat([]byte{byte(i)}, size), WriteOptions{})
			} else if _, err = topic.Delete(t.Context(), key, WriteOptions{}); errors.Is(err, ErrNotFound) {
				err = nil
			}
			require.NoError(t, err)
			time.Sleep(time.Millisecond)
		}
		// A stale node holds the same copies as its peers, but shows its pinned values until a review.
		isStale := func(n *node) (stale bool) {
			n.inLoop(t, func(l *loop) { stale = l.view.Life.Stale("main") })
			return stale
		}
		within(t, 2*time.Minute, "all agree", func() bool {
			return c.equal(append(nodes, follower)...) && !isStale(nodes[2]) && !isStale(follower)
		})
		values := func(n *node) map[string]string {
			list, err := n.topic(t).List(t.Context(), ListOptions{})
			require.NoError(t, err)
			all := map[string]string{}
			for _, v := range list {
				all[v.Key] = string(v.Value)
			}
			return all
		}
		require.NotEmpty(t, values(follower))
		require.Equal(t, values(nodes[2]), values(follower))
	})
}

// restartInPlace closes the replica and the connections of n, and starts a replica without state on its host.
func (c *cluster) restartInPlace(n *node) *node {
	require.NoError(c.t, n.Close())
	for _, p := range n.host.Network().Peers() {
		require.NoError(c.t, n.host.Network().ClosePeer(p))
	}
	return c.start(onHostOf(n), withFirstSync(5*time.Second))
}

// BenchmarkFollowerSnapshot is the time from a new host's dial until its follower lists 10,000 keys of 100 bytes, of four owners, over
// TCP on loopback.
func BenchmarkFollowerSnapshot(b *testing.B) {
	const owners, keys = 4, 10_000
	stock := func() (host.Host, *pubsub.PubSub) {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		require.NoError(b, err)
		b.Cleanup(func() { h.Close() })
		ps, err := pubsub.NewGossipSub(b.Context(), h)
		require.NoError(b, err)
		return h, ps
	}
	cfg := DefaultConfig("test")
	cfg.FirstSync = 0
	listed := func(ctx context.Context, r *Replica) int {
		reader, err := r.reader("main")
		require.NoError(b, err)
		values, err := reader.List(ctx, ListOptions{})
		require.NoError(b, err)
		return len(values)
	}
	var first *Replica
	for owner := range owners {
		h, ps := stock()
		r, err := New(h, ps, cfg)
		require.NoError(b, err)
		go r.Run(b.Context())
		topic, err := r.Topic("main")
		require.NoError(b, err)
		var batch []gossipstate.Mutation
		for i := range keys / owners {
			batch = append(batch, gossipstate.Mutation{Key: fmt.Sprint(owner, "/", i), Value: make([]byte, 100)})
		}
		_, err = topic.Write(b.Context(), batch...)
		require.NoError(b, err)
		if first == nil {
			first = r
		} else {
			require.NoError(b, h.Connect(b.Context(), *host.InfoFromHost(first.host)))
		}
	}
	require.Eventually(b, func() bool { return listed(b.Context(), first) == keys }, time.Minute, 100*time.Millisecond)
	for b.Loop() {
		h, ps := stock()
		f, err := Subscribe(h, ps, cfg)
		require.NoError(b, err)
		go f.Run(b.Context())
		require.NoError(b, h.Connect(b.Context(), *host.InfoFromHost(first.host)))
		require.NoError(b, f.AwaitSync(b.Context()))
		require.Equal(b, keys, listed(b.Context(), f.r))
		require.NoError(b, errors.Join(f.Close(), h.Close()))
	}
}
