package node

import (
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestPingUsesTheExistingConnection(t *testing.T) {
	t.Parallel()
	a, b := start(t, localConfig(t, "a")), start(t, localConfig(t, "b"))
	ctx := deadline(t)
	_, err := a.Ping(ctx, b.Info().ID)
	require.Error(t, err, "it does not dial")

	addr := b.Info().Listen[0]
	require.NoError(t, a.Connect(ctx, peer.AddrInfo{ID: b.Info().ID, Addrs: []multiaddr.Multiaddr{addr}}))
	pong, err := a.Ping(ctx, b.Info().ID)
	require.NoError(t, err)
	require.Positive(t, pong.RTT)
	require.True(t, pong.Addr.Equal(addr), pong.Addr)
	require.Equal(t, addrs.Transport(addr), pong.Transport)
	require.Empty(t, pong.Relay)

	was, err := a.Disconnect(b.Info().ID)
	require.NoError(t, err)
	require.True(t, was)
}

func TestConnectDoesNotTrustAnUnresponsiveConnection(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	killed, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	defer killed.Close()
	killed.SetStreamHandler(ping.ID, func(network.Stream) {})
	info := peer.AddrInfo{ID: killed.ID(), Addrs: killed.Addrs()}
	require.NoError(t, a.Connect(deadline(t), info))
	old := a.host.Network().ConnsToPeer(killed.ID())
	require.NoError(t, a.Connect(deadline(t), info))
	require.True(t, old[0].IsClosed())
}

func TestConnectExplainsTheFailureOfEachAddress(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	stranger, err := peer.Decode("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C")
	require.NoError(t, err)
	var fault *Error
	require.ErrorAs(t, a.Connect(deadline(t), peer.AddrInfo{ID: stranger}), &fault)
	require.Equal(t, CodePeerUnreachable, fault.Code)
	require.Contains(t, fault.Detail, "no address")

	for range 2 { // the second attempt must bypass the swarm's dial backoff
		require.ErrorAs(t, a.Connect(deadline(t), peer.AddrInfo{ID: stranger, Addrs: []multiaddr.Multiaddr{
			multiaddr.StringCast("/ip4/127.0.0.1/tcp/1"), a.Info().Listen[0],
		}}), &fault)
		require.Len(t, fault.Lines, 2)
		require.Contains(t, fault.Lines[0]+fault.Lines[1], "/ip4/127.0.0.1/tcp/1/p2p/"+stranger.String()+": connection refused")
	}
}

func TestRelayOfExtractsTheRelayID(t *testing.T) {
	t.Parallel()
	const relay = "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C"
	require.Equal(t, relay, addrs.RelayOf(multiaddr.StringCast("/ip4/198.51.100.1/udp/4747/quic-v1/p2p/"+relay+"/p2p-circuit")).String())
	require.Empty(t, addrs.RelayOf(multiaddr.StringCast("/ip4/198.51.100.1/udp/4747/quic-v1")))
}
