package conns

import (
	"context"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/stretchr/testify/require"
)

func newHost(t *testing.T) (host.Host, peer.AddrInfo) {
	h, err := libp2p.New(libp2p.Transport(tcp.NewTCPTransport), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.DisableMetrics())
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return h, *host.InfoFromHost(h)
}

func isConnected(h host.Host, p peer.ID) bool {
	return h.Network().Connectedness(p) == network.Connected
}

func TestOnAnApplicationsHostOnlyOwnConnectionsAreClosed(t *testing.T) {
	h, self := newHost(t)
	_, ours := newHost(t)
	_, applications := newHost(t)
	caller, inbound := newHost(t)
	require.NoError(t, Dial(t.Context(), h, Source, ours))
	require.NoError(t, h.Connect(t.Context(), applications))
	require.NoError(t, caller.Connect(t.Context(), self))
	require.Eventually(t, func() bool { return isConnected(h, inbound.ID) }, time.Minute, time.Millisecond)

	for want, p := range map[Reason]peer.AddrInfo{Source: ours, Other: applications, Inbound: inbound} {
		require.NoError(t, Dial(t.Context(), h, Sync, p), "a dial that finds a connection does not take it over")
		require.Equal(t, want, Why(h, p.ID))
		Disconnect(h, p.ID, network.ConnNoError)
		require.Equal(t, want != Source, isConnected(h, p.ID), want)
	}

	require.NoError(t, h.Connect(t.Context(), ours))
	HangUp(h, ours.ID)
	require.Equal(t, Other, Why(h, ours.ID), "the application has opened the second connection")

	Own(h)
	Disconnect(h, inbound.ID, network.ConnGated)
	require.False(t, isConnected(h, inbound.ID))
}

func TestHangUpWaitsForTheLastUse(t *testing.T) {
	h, _ := newHost(t)
	server, p := newHost(t)
	server.SetStreamHandler("/chat/1", func(network.Stream) {})
	require.NoError(t, Dial(t.Context(), h, Request, p))
	staysAfter := func(what string) {
		HangUp(h, p.ID)
		require.True(t, isConnected(h, p.ID), what)
	}

	first, second := Hold(h, Request, p.ID), Hold(h, Request, p.ID)
	first()
	first()
	staysAfter("one of two claims")
	require.True(t, h.ConnManager().IsProtected(p.ID, ""))
	second()
	require.False(t, h.ConnManager().IsProtected(p.ID, ""))

	h.ConnManager().Protect(p.ID, "application")
	staysAfter("the application's protection")
	h.ConnManager().Unprotect(p.ID, "application")

	s, err := h.NewStream(t.Context(), p.ID, "/chat/1")
	require.NoError(t, err)
	staysAfter("the application's stream")
	require.NoError(t, s.Reset())

	HangUp(h, p.ID)
	require.False(t, isConnected(h, p.ID))
}

func TestKeepRedialsAndThenLeavesNothingBehind(t *testing.T) {
	h, _ := newHost(t)
	_, p := newHost(t)
	claim := NewClaim(h, Bootstrap)
	claim.Hold(p.ID)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	connections := 0
	claim.Keep(ctx, Want{
		Delays:  Delays{Min: time.Millisecond, Max: 10 * time.Millisecond, Spare: time.Second},
		Attempt: func(ctx context.Context) bool { return Dial(ctx, h, Bootstrap, p) == nil },
		Report: func(s Status) {
			if !s.Connected {
				return
			}
			require.Equal(t, Bootstrap, Why(h, p.ID))
			Disconnect(h, p.ID, network.ConnNoError)
			if connections++; connections == 3 {
				stop()
			}
		},
	})
	require.Zero(t, Why(h, p.ID))
	require.False(t, h.ConnManager().IsProtected(p.ID, ""))
	d := driverOf(h)
	d.with(p.ID, func(table *table) {
		require.Empty(t, table.peers)
		require.Empty(t, d.watchers)
	})
}
