package node

import (
	"testing"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// privateNetwork starts an authority that holds the key color, and returns it with a token.
func privateNetwork(t *testing.T) (*running, string) {
	cfg := localConfig(t, "authority")
	cfg.Network.Private = true
	a := start(t, cfg)
	_, err := a.topic(t).Set(deadline(t), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	token, err := a.CreateInvite(deadline(t), InviteOptions{})
	require.NoError(t, err)
	return a, token.Encode()
}

func TestFollowerJoinsByInvite(t *testing.T) {
	t.Parallel()
	_, text := privateNetwork(t)
	ctx := deadline(t)
	h, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.NoListenAddrs)
	require.NoError(t, err)
	defer h.Close()
	token, err := invite.Parse(text)
	require.NoError(t, err)
	require.NoError(t, token.Redeem(ctx, h, nil))
	cfg := replica.DefaultConfig(token.Network)
	cfg.Gate, err = replica.NewGate(token.Authorities...)
	require.NoError(t, err)
	ps, err := pubsub.NewGossipSub(ctx, cfg.Gate.Guard(h))
	require.NoError(t, err)
	f, err := replica.Subscribe(h, ps, cfg)
	require.NoError(t, err)
	go f.Run(ctx)
	defer f.Close()
	require.NoError(t, f.AwaitSync(ctx))
	topic, err := f.Topic("")
	require.NoError(t, err)
	color, err := topic.Get(ctx, "color", "")
	require.NoError(t, err)
	require.Equal(t, "teal", string(color.Value))
}

func TestStartWithWrongAuthorityKeepsStoredState(t *testing.T) {
	t.Parallel()
	a, token := privateNetwork(t)
	cfg := localConfig(t, "member")
	cfg.Network.Invite = token
	b := start(t, cfg)
	b.awaitValue(t, "color", "teal")
	require.NoError(t, b.stop())
	require.NoError(t, a.stop())

	cfg.Network.Authorities = []string{b.Info().ID.String()}
	_, err := New(cfg, Options{})
	require.ErrorContains(t, err, "has not copied the access list")
	cfg.Network.Authorities = []string{replica.PeerOf(invite.New().Key()).String()}
	start(t, cfg).awaitValue(t, "color", "teal")
}
