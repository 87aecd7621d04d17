package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (n *running) link(t *testing.T) string {
	link, err := n.Link(deadline(t), "")
	require.NoError(t, err)
	return link.String()
}

func (n *running) set(t *testing.T, key, value string) {
	_, err := n.topic(t).Set(deadline(t), key, []byte(value), replica.WriteOptions{})
	require.NoError(t, err)
}

func TestLinkOpensOnItsOwnHostAndFromAStoreWhileOffline(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "node"))
	n.set(t, "color", "teal")
	n.set(t, "~/.p2pnode/internal", "1")
	link := n.link(t)
	disk, _, err := store.Open(t.TempDir()+"/state.db", time.Now())
	require.NoError(t, err)
	defer disk.Close()
	for range 2 {
		topic, err := subscriber.Open(deadline(t), link, subscriber.Config{Store: disk})
		require.NoError(t, err)
		values, err := topic.List(deadline(t), replica.ListOptions{})
		require.NoError(t, err)
		require.Equal(t, []string{"color"}, convert(values, func(v replica.Value) string { return v.Key }))
		require.NoError(t, topic.Close())
		require.NoError(t, n.stop())
	}

	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = subscriber.Open(short, link, subscriber.Config{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestLinkToAFeedGetsRumorsOnThePubsubOfAnApplication(t *testing.T) {
	t.Parallel()
	member, h := startFeed(t, 1, func(*Config) {})[0], stockHost(t)
	ps, err := pubsub.NewGossipSub(t.Context(), h)
	require.NoError(t, err)
	link := member.link(t)
	_, err = subscriber.Open(deadline(t), link, subscriber.Config{Host: h})
	require.ErrorContains(t, err, "pass it as Config.PubSub")
	topic, err := subscriber.Open(deadline(t), link, subscriber.Config{Host: h, PubSub: ps})
	require.NoError(t, err)
	defer topic.Close()
	for event, err := range topic.Changes(deadline(t), "") {
		if require.NoError(t, err); event.Cause == replica.CauseRumor {
			break
		}
		member.set(t, "tea", time.Now().String())
	}

	_, err = member.Replica().EditAccess(deadline(t), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return a.Unpublish("main"), nil
	})
	require.NoError(t, err)
	_, err = member.Link(deadline(t), "")
	requireCode(t, err, CodeNotAllowed, ExitRefused)
}

func TestLinkReachesAMemberThroughALimitedRelay(t *testing.T) {
	t.Parallel()
	relayHost, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	defer relayHost.Close()
	service, err := relay.New(relayHost)
	require.NoError(t, err)
	defer service.Close()
	h, err := libp2p.New(libp2p.NoListenAddrs, libp2p.EnableRelay())
	require.NoError(t, err)
	defer h.Close()
	_, err = client.Reserve(deadline(t), h, *host.InfoFromHost(relayHost))
	require.NoError(t, err)
	cfg := replica.DefaultConfig("test")
	cfg.PullOnly, cfg.FirstSync = true, 0
	member, err := replica.New(h, nil, cfg)
	require.NoError(t, err)
	defer member.Close()
	go member.Run(t.Context())
	written, err := member.Topic("main")
	require.NoError(t, err)
	_, err = written.Set(deadline(t), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)

	relayed, err := peer.AddrInfoFromString(fmt.Sprintf("%s/p2p/%s/p2p-circuit/p2p/%s", relayHost.Addrs()[0], relayHost.ID(), h.ID()))
	require.NoError(t, err)
	link := invite.Link{Network: "test", Topic: "main", Peers: []peer.AddrInfo{*relayed}}
	secret, err := gate.ParseSecret(member.Secret())
	require.NoError(t, err)
	link.Secrets = []gate.Secret{secret}
	topic, err := subscriber.Open(deadline(t), link.String(), subscriber.Config{})
	require.NoError(t, err)
	defer topic.Close()
	value, err := topic.Get(deadline(t), "color", "")
	require.NoError(t, err)
	require.Equal(t, "teal", string(value.Value))
}

// A message that exceeded the limit would be lost with its stream.
func TestRumorsOfAnySizeFitIntoTheRPCsOfRust(t *testing.T) {
	t.Parallel()
	n, h := start(t, localConfig(t, "node")), stockHost(t)
	ps, err := pubsub.NewGossipSub(t.Context(), h, pubsub.WithMaxMessageSize(65_536))
	require.NoError(t, err)
	sub := subscribe(t, ps, mainTopic)
	n.accept(t, h)
	n.writeUntilHeard(t, sub)
	for size := 64_800; size <= 65_500; size += 100 {
		written, err := n.topic(t).Set(deadline(t), "large", []byte(strings.Repeat("x", size)), replica.WriteOptions{})
		require.NoError(t, err)
		for heard := gossipstate.Version(0); heard < written.Value.Version; {
			m, err := sub.Next(deadline(t))
			require.NoError(t, err, "%d bytes", size)
			u, err := wire.UnmarshalUpdate(m.GetData())
			require.NoError(t, err)
			heard = u.Digest.Version
		}
	}
}
