package docs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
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

func startFeed(ctx context.Context, cfg node.Config) (n *node.Node, invite, link string, err error) {
	cfg.Network.Private = true // this node is the authority
	cfg.Network.Topics = []string{"main", "prices"}
	if n, err = node.Start(ctx, cfg, node.Options{}); err != nil {
		return nil, "", "", err
	}
	token, inviteErr := n.CreateInvite(ctx, node.InviteOptions{})
	feed, publishErr := n.Publish(ctx, "prices")
	if err := errors.Join(inviteErr, publishErr); err != nil {
		return nil, "", "", errors.Join(err, n.Close())
	}
	return n, token.Encode(), feed.Link, nil
}

func setConfirmed(ctx context.Context, topic *replica.Topic, key string, value []byte) error {
	if _, err := topic.AwaitContact(ctx, replica.ContactCurrent); err != nil {
		return err
	}
	txn, began := replica.Txn{Set: []replica.TxnSet{{Key: key, Value: value}}}, time.Now()
	written, err := topic.Transact(ctx, txn)
	if err != nil {
		return err
	}
	if _, _, err := topic.WaitSeen(ctx, written.Version, -1); err != nil { // -1: all holders
		return err
	}
	return topic.CheckEffect(ctx, txn, began) // a *replica.BeatenError if a concurrent write has won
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

func TestTheFeedSnippetAdmitsAMemberWhoseConfirmedWriteReachesASubscriber(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := node.DefaultConfig(node.ProfileLocal)
	authority, invite, link, err := startFeed(ctx, cfg)
	require.NoError(t, err)
	defer authority.Close()

	cfg.Network.Invite, cfg.Network.Topics = invite, []string{"main", "prices"}
	member, err := node.Start(ctx, cfg, node.Options{})
	require.NoError(t, err)
	defer member.Close()
	prices, err := member.Topic("prices")
	require.NoError(t, err)
	require.NoError(t, setConfirmed(ctx, prices, "tea", []byte("3")))

	held, err := authority.Topic("prices")
	require.NoError(t, err)
	tea, err := held.Get(ctx, "tea", "")
	require.NoError(t, err, "a confirmed write is on every holder")
	require.Equal(t, "3", string(tea.Value))

	reader, err := subscriber.Open(ctx, link, subscriber.Config{})
	require.NoError(t, err)
	defer reader.Close()
	for event, err := range reader.Watch(ctx, "tea") {
		require.NoError(t, err)
		if event.Kind == replica.Put {
			require.Equal(t, "3", string(event.New.Value))
			return
		}
	}
	t.Fatal("the watch ended without the key")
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
