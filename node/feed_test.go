package node

import (
	"io"
	"slices"
	"testing"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/query"
)

// startFeed starts a private network that publishes main. The members join by invite after that.
func startFeed(t testing.TB, size int, configure func(*Config)) (members []*running) {
	for i := range size {
		cfg := localConfig(t, "member-"+string(rune('a'+i)))
		if cfg.Network.Private = i == 0; i > 0 {
			token, err := members[0].CreateInvite(t.Context(), InviteOptions{})
			require.NoError(t, err)
			cfg.Network.Invite = token.Encode()
		}
		configure(&cfg)
		n := start(t, cfg)
		members = append(members, n)
		publish := func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.Publish("main")
		}
		_, err := members[0].Replica().EditAccess(t.Context(), publish)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return n.gate.List().Publishes("main") }, time.Minute, 10*time.Millisecond)
	}
	return members
}

func TestReaderNodeIsHealthyAndTakesNoPart(t *testing.T) {
	t.Parallel()
	members, ctx := startFeed(t, 2, func(*Config) {}), deadline(t)
	cfg := localConfig(t, "reader")
	cfg.Network.Authorities, cfg.Network.Topics = []string{members[0].Info().ID.String()}, []string{"main", "other"}
	reader := start(t, cfg)
	require.NoError(t, reader.Join(ctx, members[1].address()))
	_, err := members[0].topic(t).Set(ctx, "tea", []byte("3"), replica.WriteOptions{})
	require.NoError(t, err)
	reader.awaitValue(t, "tea", "3")

	for _, c := range slices.Concat(reader.Health(ctx), reader.Readiness(ctx)) {
		require.NotEqual(t, CheckFail, c.Status, "%+v", c)
	}
	require.Equal(t, replica.ContactNotAdmitted, reader.Replica().Contacts()[2].State)
	require.Error(t, reader.Services().Register(ctx, service.Definition{Name: "web", Port: 80}))
	err = members[1].Services().Register(ctx, service.Definition{Name: "web", Port: 80})
	require.ErrorContains(t, err, "a published topic takes no")
	answer, _ := reader.Queries().Ask(ctx, members[1].Info().ID, query.Ping, nil)
	require.Equal(t, query.Unreachable, answer.Reason)
	listed, err := members[1].Replica().Members(ctx)
	require.NoError(t, err)
	require.Len(t, listed, 2)
	require.LessOrEqual(t, int(members[1].discovery.Counters().Neighbours), 1)

	// The host blocks even a protocol that is served without the gate.
	members[1].bare.SetStreamHandler("/unlisted", func(s network.Stream) { s.Close() })
	require.Eventually(t, func() bool { return members[1].gate.IsReader(reader.Info().ID) }, time.Minute, 10*time.Millisecond)
	s, err := reader.bare.NewStream(ctx, members[1].Info().ID, "/unlisted")
	if err == nil {
		_, err = io.ReadAll(s)
	}
	require.ErrorIs(t, err, network.ErrReset)
}

func TestPlainSubscribersLeaveTheConnectionsOfMembersFree(t *testing.T) {
	t.Parallel()
	const readers = 20 // more than the 16 inbound connections of such a node
	members := startFeed(t, 2, func(cfg *Config) { cfg.Network.MaxPeers, cfg.Network.LowPeers = 4, 4 })
	var subs []*pubsub.Subscription
	for range readers {
		h := stockHost(t)
		ps, err := pubsub.NewGossipSub(t.Context(), h)
		require.NoError(t, err)
		subs = append(subs, subscribe(t, ps, replica.GossipTopic("test", "main")))
		require.Eventually(t, func() bool {
			members[0].accept(t, h)
			return members[0].gate.IsReader(h.ID())
		}, time.Minute, 10*time.Millisecond)
	}
	members[1].writeUntilHeard(t, subs...)
	require.LessOrEqual(t, members[0].pubsub.Tracer.Peers(replica.GossipTopic("test", "main")), 1)
	require.Zero(t, members[0].refused.Connections.Load())
}
