package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node/internal/topics"
)

func TestServicesRunOnAJoinedTopicAndEndOnALeftOne(t *testing.T) {
	t.Parallel()
	ctx := deadline(t)
	a, b := start(t, localConfig(t, "a")), start(t, localConfig(t, "b"))
	require.NoError(t, b.Join(ctx, a.Addrs()...))
	join := func(n *running) *topics.Services {
		require.NoError(t, n.JoinTopic(ctx, "logs"))
		s, err := n.topics.Get("logs")
		require.NoError(t, err)
		return s
	}
	ours, theirs := join(a), join(b)
	first, err := ours.Broadcaster.Send(ctx, "deploy", nil, broadcastlive.SendOptions{})
	require.NoError(t, err)
	_, err = ours.Aggregator.Set(ctx, "load", 1, aggregatelive.Options{})
	require.NoError(t, err)
	cache, err := a.Ring(ctx, "logs", "cache")
	require.NoError(t, err)
	options := ring.DefaultOptions()
	options.Handoff = true
	require.NoError(t, cache.Join(ctx, options))
	awaitOthers := func(n int) {
		t.Helper()
		require.Eventually(t, func() bool {
			load, err := theirs.Aggregator.Fold(ctx, "load", aggregatelive.Filter{})
			return err == nil && load.Count == n && len(theirs.Rings.Names()) == n && len(theirs.Workers()) == n+1 &&
				len(b.pubsub.ListPeers(replica.GossipTopic("test", "logs"))) == n
		}, time.Minute, 10*time.Millisecond)
	}
	awaitOthers(1)

	require.ErrorContains(t, a.LeaveTopic(ctx, "logs", replica.LeaveOptions{}), `ring "cache"`)
	require.NoError(t, a.LeaveTopic(ctx, "logs", replica.LeaveOptions{Force: true}))
	awaitOthers(0)
	_, err = ours.Broadcaster.Send(ctx, "deploy", nil, broadcastlive.SendOptions{})
	require.ErrorIs(t, err, replica.ErrStopped)
	values := map[string]float64{}
	for _, m := range a.Metrics() {
		require.NotEqual(t, "logs", m.Labels["topic"])
		values[m.Name] = m.Value
	}
	require.Equal(t, 1.0, values["p2pnode_broadcast_sent_total"], "a counter never falls")

	second, err := join(a).Broadcaster.Send(ctx, "deploy", nil, broadcastlive.SendOptions{})
	require.NoError(t, err)
	var received []broadcastlive.ID
	for d, err := range theirs.Broadcaster.Subscribe(ctx, broadcastlive.SubscribeOptions{Replay: true}) {
		require.NoError(t, err)
		if received = append(received, d.At); len(received) == 2 {
			break
		}
	}
	require.Equal(t, []broadcastlive.ID{first, second}, received)
}

func TestRefusedTopicChangesHaveNoEffect(t *testing.T) {
	t.Parallel()
	ctx, cfg := deadline(t), localConfig(t, "a")
	for i := range topics.Max - 1 {
		cfg.Network.Topics = append(cfg.Network.Topics, fmt.Sprint("t", i))
	}
	cfg.Consensus.Topic = "t0"
	n, force := start(t, cfg), replica.LeaveOptions{Force: true}
	require.ErrorContains(t, n.JoinTopic(ctx, "../x"), "must be 1 to 32 characters")
	require.ErrorContains(t, n.JoinTopic(ctx, "extra"), "at most 16 topics")
	require.ErrorIs(t, n.LeaveTopic(ctx, "main", force), replica.ErrDefaultTopic)
	require.ErrorContains(t, n.LeaveTopic(ctx, "t0", force), "locks and the log")
	require.NoError(t, n.stop())
	require.ErrorIs(t, n.LeaveTopic(ctx, "t1", force), replica.ErrStopped)
	require.Equal(t, cfg.Network.Topics, n.Topics())
	require.NoFileExists(t, filepath.Join(cfg.DataDir, "topics.json"))
}

func TestDamagedTopicsFilePreventsTheStart(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	require.NoError(t, os.Mkdir(cfg.DataDir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "topics.json"), []byte(`{"joined":["lo`), 0o600))
	_, err := New(cfg, Options{})
	require.ErrorContains(t, err, "topics.json")
}
