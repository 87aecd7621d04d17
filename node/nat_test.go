package node

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// relayed returns the configuration of a loopback node that advertises no direct address.
func relayed(t *testing.T, name string, bootstrap ...string) Config {
	cfg := localConfig(t, name)
	cfg.Profile = ProfileLAN
	cfg.Network.NoAnnounce = []string{"127.0.0.0/8"}
	cfg.Network.Relay = RelayOnly
	cfg.Network.Bootstrap = bootstrap
	return cfg
}

// through returns the address of n via relay.
func (n *running) through(relay string) string {
	plain, _ := bootstrap.CutSecret(relay)
	return n.WithSecret(fmt.Sprintf("%s/p2p-circuit/p2p/%s", plain, n.Info().ID))
}

// awaitRelay waits until n has a reservation at relay. It checks the connection's tag, because no relayed address is
// advertised on loopback.
func awaitRelay(t *testing.T, n *running, relay peer.ID) {
	t.Helper()
	require.Eventually(t, func() bool { return conns.Held(n.host, relay).Has(conns.Relay) }, time.Minute, 20*time.Millisecond)
}

// awaitPeer waits until n has a connection to id that satisfies ok.
func (n *running) awaitPeer(t *testing.T, id peer.ID, ok func(Peer) bool) {
	t.Helper()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(n.Peers(), func(p Peer) bool { return p.ID == id && ok(p) })
	}, time.Minute, 20*time.Millisecond)
}

// relaying returns the configuration of a loopback node that relays for members.
func relaying(t *testing.T) Config {
	cfg := localConfig(t, "relay")
	cfg.Profile = ProfileLAN
	cfg.Network.RelayService = true
	return cfg
}

// strangersRelay starts a plain libp2p host that relays for any peer with the default limits, and returns it with its
// address.
func strangersRelay(t *testing.T) (host.Host, string) {
	h, err := libp2p.New(libp2p.Identity(testseed.Key(t)),
		libp2p.ListenAddrStrings("/ip4/127.0.0.1/udp/0/quic-v1"), libp2p.EnableRelayService(), libp2p.ForceReachabilityPublic())
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return h, fmt.Sprintf("%s/p2p/%s", h.Addrs()[0], h.ID())
}

func TestGossipCrossesTheRelayOfAMember(t *testing.T) {
	t.Parallel()
	r := start(t, relaying(t))
	a := start(t, relayed(t, "a", r.address()))
	awaitRelay(t, a, r.Info().ID)
	b := start(t, relayed(t, "b", a.through(r.address())))
	b.awaitPeer(t, a.Info().ID, func(p Peer) bool { return p.Relayed && len(p.Mesh) > 0 }) // gossipsub ignores limited connections
	pong, err := b.Ping(t.Context(), a.Info().ID)
	require.NoError(t, err)
	require.Equal(t, r.Info().ID, pong.Relay)

	const size = 1 << 20 // eight times the default limit of a relay
	a.host.SetStreamHandler("/test/bulk", func(s network.Stream) {
		defer s.Close()
		s.Write(make([]byte, size))
	})
	s, err := b.host.NewStream(t.Context(), a.Info().ID, "/test/bulk")
	require.NoError(t, err)
	came, err := io.Copy(io.Discard, s)
	require.NoError(t, err)
	require.EqualValues(t, size, came)
}

func TestMemberRelayRefusesReservationsOfNonMembers(t *testing.T) {
	t.Parallel()
	cfg := relaying(t)
	cfg.Network.Open = true // otherwise the gate refuses the stream
	relay, err := peer.AddrInfoFromString(start(t, cfg).address())
	require.NoError(t, err)
	stranger, _ := strangersRelay(t)
	_, err = client.Reserve(t.Context(), stranger, *relay)
	require.ErrorContains(t, err, "PERMISSION_DENIED")
}

func TestNodeUsesNonMemberRelayIfMembersRefuseAReservation(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		member := net.start(relaying(t))
		member.host.SetStreamHandler(proto.ProtoIDv2Hop, func(s network.Stream) { s.Reset() })
		a := net.start(relayed(t, "a", member.address()))
		a.awaitPeer(t, member.Info().ID, func(p Peer) bool { return len(p.Mesh) > 0 })
		stranger, _ := net.strangersRelay()
		require.NoError(t, a.bare.Connect(t.Context(), *host.InfoFromHost(stranger)))
		awaitRelay(t, a, stranger.ID())
	})
}

func TestStateConvergesThroughLimitedNonMemberRelay(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		stranger, relay := net.strangersRelay()
		a := net.start(relayed(t, "a", relay))
		awaitRelay(t, a, stranger.ID())
		b := net.start(relayed(t, "b", a.through(relay)))
		b.awaitPeer(t, a.Info().ID, func(p Peer) bool { return p.Relayed })
		require.Equal(t, network.Limited, b.host.Network().Connectedness(a.Info().ID))
		require.Eventually(t, func() bool { // they monitor each other
			members, err := b.Replica().Members(t.Context())
			require.NoError(t, err)
			return slices.ContainsFunc(members, func(m replica.Member) bool { return m.ID == a.Info().ID && m.Neighbour })
		}, time.Minute, 20*time.Millisecond, "beats cross it")
		began := time.Now()
		for i := range 100 {
			_, err := a.topic(t).Set(t.Context(), fmt.Sprintf("key/%d", i), []byte("value"), replica.WriteOptions{})
			require.NoError(t, err)
		}
		b.awaitValue(t, "key/99", "value")
		t.Logf("100 keys have crossed it after %v", time.Since(began))

		// Write more than the relay allows on one connection.
		large := strings.Repeat("x", 60<<10)
		for i := range 5 {
			_, err := a.topic(t).Set(t.Context(), fmt.Sprintf("large/%d", i), []byte(large), replica.WriteOptions{})
			require.NoError(t, err)
		}
		for i := range 5 {
			b.awaitValue(t, fmt.Sprintf("large/%d", i), large)
		}
	})
}
