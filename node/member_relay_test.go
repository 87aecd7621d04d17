package node

// This file tests the relay that a member with a public address runs without a flag.

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// startHidden starts a node that advertises only its relays.
func (i internet) startHidden(ip string, cfg Config) *running {
	cfg.Network.Listen, cfg.Network.NoAnnounce = []string{quicAt(ip)}, []string{ip + "/32"}
	cfg.Network.Relay, cfg.Network.HolePunching = RelayOnly, false
	return startWith(i.t, cfg, Options{transport: new(libp2p.ChainOptions(i.net.Transport(0), withoutAutoNAT))})
}

func (n *running) relaysInUse() []peer.ID {
	return slices.Compact(convert(n.host.Addrs(), addrs.RelayOf))
}

func TestPublicMemberRelaysForMembersAndNoOneElse(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		laptop, shop := net.startHidden("12.0.0.1", net.config(server)), net.startHidden("13.0.0.1", net.config(server))
		reader := net.start("14.0.0.1", net.linked(server.link(t)))
		synctest.Sleep(time.Minute)
		require.NoError(t, laptop.Dial(t.Context(), peer.AddrInfo{ID: shop.info.ID}))
		pong, err := laptop.Ping(t.Context(), shop.info.ID)
		require.NoError(t, err)
		require.Equal(t, server.info.ID, pong.Relay)
		require.Error(t, reader.Dial(t.Context(), peer.AddrInfo{ID: shop.info.ID, Addrs: shop.host.Addrs()}))
		stranger, _ := net.application("15.0.0.1")
		_, err = client.Reserve(t.Context(), stranger, server.addrInfo())
		require.Error(t, err)

		cfg := net.config(server)
		cfg.Network.RelayService = true
		unlimited := net.start("11.0.1.1", cfg)
		synctest.Sleep(2 * time.Minute)
		require.Equal(t, []peer.ID{unlimited.info.ID}, shop.relaysInUse())
	})
}

func TestNoMemberOfAnOpenNetworkRelaysWithoutTheFlag(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Open = true
		open := net.start("11.0.0.1", cfg)
		member := net.start("11.0.1.1", net.config(open))
		requireTogether(t, open, member)
		visitor := net.startHidden("12.0.0.1", net.config(open, member))
		requireTogether(t, member, visitor)
		synctest.Sleep(time.Minute)
		require.Empty(t, visitor.relaysInUse())
	})
}
