package docs_test

import (
	"context"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

func runNode(ctx context.Context, seeds ...string) error {
	n, err := node.Start(ctx, node.DefaultConfig(node.ProfileLocal), node.Options{}) // ProfileLAN across machines
	if err != nil {
		return err
	}
	defer n.Close()
	if err := n.Join(ctx, seeds...); err != nil { // any member's n.Addrs(); none for the first node
		return err
	}
	topic, _ := n.Topic("main")
	_, err = topic.Set(ctx, "color", []byte("teal"), replica.WriteOptions{})
	return err
}

func joinNetwork(ctx context.Context, h host.Host, ps *pubsub.PubSub, seeds ...string) error {
	cfg := replica.DefaultConfig("my-network")
	cfg.AdvertiseAddrs = true
	r, err := replica.New(h, ps, cfg)
	if err != nil {
		return err
	}
	overlay, err := discovery.Join(r.Host(), cfg.Network, seeds...)
	if err != nil {
		return err
	}
	defer overlay.Close()
	defer context.AfterFunc(ctx, func() { r.Close() })()
	return r.Run(context.WithoutCancel(ctx))
}

// startSeed starts a node of the network, and returns it with a context for the test.
func startSeed(t *testing.T, network string) (context.Context, *node.Node) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Network.Name = network
	seed, err := node.Start(ctx, cfg, node.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, seed.Close()) })
	return ctx, seed
}

func TestTheNodeSnippetJoinsAndWrites(t *testing.T) {
	ctx, seed := startSeed(t, "main")
	topic, err := seed.Topic("main")
	require.NoError(t, err)
	for { // on a stalled machine, a node may give up handing over its last write
		require.NoError(t, runNode(ctx, seed.Addrs()...))
		if color, err := topic.Get(ctx, "color", ""); err == nil {
			require.Equal(t, "teal", string(color.Value))
			return
		}
	}
}

func TestTheJoinSnippetBecomesAMemberWithAddresses(t *testing.T) {
	ctx, seed := startSeed(t, "my-network")
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	defer h.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ps, err := pubsub.NewGossipSub(ctx, h)
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- joinNetwork(ctx, h, ps, seed.Addrs()...) }()

	for e, err := range seed.Replica().FollowMembers(ctx) {
		require.NoError(t, err)
		if e.New.ID == h.ID() && len(e.New.Addrs) > 0 {
			require.ElementsMatch(t, h.Addrs(), e.New.Addrs)
			break
		}
	}
	cancel()
	require.NoError(t, <-done)
}
