package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestSubscribersHaveSlotsBesideThoseOfNodes(t *testing.T) {
	t.Parallel()
	const slots = 20 // more than the 16 inbound connections of such a node
	cfg := localConfig(t, "first")
	cfg.Network.MaxPeers, cfg.Network.LowPeers, cfg.Network.MaxReaders = 4, 4, slots
	n := start(t, cfg)
	listen := func() (host.Host, *pubsub.Subscription) {
		h := stockHost(t)
		ps, err := pubsub.NewGossipSub(t.Context(), h)
		require.NoError(t, err)
		sub := subscribe(t, ps, replica.GossipTopic("test", "main"))
		require.NoError(t, h.Connect(deadline(t), peer.AddrInfo{ID: n.Info().ID, Addrs: n.Info().Listen[:1]})) // each connection takes a slot
		return h, sub
	}
	eventually := func(what string, holds func() bool) {
		require.Eventually(t, holds, time.Minute, 10*time.Millisecond, what)
	}
	var hosts []host.Host
	var subs []*pubsub.Subscription
	for len(hosts) < slots {
		for range slots / 2 {
			h, sub := listen()
			hosts, subs = append(hosts, h), append(subs, sub)
		}
		eventually("all have a slot", func() bool { return n.gate.Readers() == len(hosts) })
	}
	for _, h := range hosts {
		require.True(t, n.bare.ConnManager().IsProtected(h.ID(), ""))
	}

	extra, _ := listen()
	eventually("it is refused", func() bool { return extra.Network().Connectedness(n.Info().ID) == network.NotConnected })
	status, err := n.Status(t.Context())
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(status.Problems, func(p Problem) bool {
		return p.Code == codeReadersRefused && strings.Contains(p.Detail, "network.max_readers")
	}), "%v", status.Problems)

	cfg = localConfig(t, "second")
	cfg.Network.Bootstrap = []string{n.Info().Listen[0].String() + "/p2p/" + n.Info().ID.String()}
	start(t, cfg).writeUntilHeard(t, subs...)
	require.Zero(t, n.refused.Connections.Load())

	require.NoError(t, hosts[0].Close())
	eventually("its slot is free", func() bool { return n.gate.Readers() == slots-1 })
}
