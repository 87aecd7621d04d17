package dialback

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

func TestMappingIsSeenByPeersAtDifferentAddresses(t *testing.T) {
	seen := func(by, at string, from int) Dial {
		return Dial{Addr: "/ip4/203.0.113." + by + "/udp/4747/quic-v1", SeenAs: "/ip4/198.51.100.1/udp/" + at + "/quic-v1", from: dialerID{n: from}}
	}
	require.Equal(t, nat.MappingSame, ObservedMapping([]Dial{seen("1", "7", 0), seen("2", "7", 0)}))
	require.Equal(t, nat.MappingVaries, ObservedMapping([]Dial{seen("1", "7", 0), seen("2", "8", 0)}))
	ip6 := Dial{Addr: "/ip6/2a00::1/udp/4747/quic-v1", SeenAs: "/ip6/2a00::9/udp/7/quic-v1"}
	require.Equal(t, nat.MappingSame, ObservedMapping([]Dial{seen("1", "7", 0), ip6, seen("2", "7", 0)}), "each version of IP by itself")
	require.Empty(t, ObservedMapping([]Dial{seen("1", "7", 0), seen("2", "8", 1)}), "from two ports")
	require.Empty(t, ObservedMapping([]Dial{seen("1", "7", 0), seen("1", "8", 0)}), "by one machine")
}

func TestDialbackCannotBeUsedToScanPrivateAddresses(t *testing.T) {
	parse := func(all ...string) []multiaddr.Multiaddr { return addrs.MustParse(all) }
	const public, own, neighbour, loopback = "/ip4/11.0.0.1/tcp/1", "/ip4/192.168.1.2/tcp/1", "/ip4/192.168.1.3/tcp/22", "/ip4/127.0.0.1/tcp/22"
	const relayed = "/ip4/192.168.1.3/tcp/1/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/p2p-circuit"
	told := parse(public, own, neighbour, loopback, relayed)
	require.Equal(t, parse(public, own), safe(told, multiaddr.StringCast("/ip4/192.168.1.2/udp/5/quic-v1")))
	require.Equal(t, parse(public), safe(told, multiaddr.StringCast("/ip4/11.0.0.9/tcp/5")))
	require.Equal(t, parse(public), safe(told, multiaddr.StringCast(relayed)), "that is the relay's address")
	require.Equal(t, parse(public, loopback), safe(told, multiaddr.StringCast("/ip4/127.0.0.1/tcp/5")))
}

// A container's host forwards port 4747, and gives the container's outbound connections a random port.
func TestForwardedPortIsDialledWhateverTheSourcePort(t *testing.T) {
	parse := func(all ...string) []multiaddr.Multiaddr { return addrs.MustParse(all) }
	const relayed = "/ip4/10.2.0.2/tcp/1/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/p2p-circuit"
	const random, quic, tcp = "/ip4/10.2.0.2/udp/51234/quic-v1", "/ip4/10.2.0.2/udp/4747/quic-v1", "/ip4/10.2.0.2/tcp/4747"
	inside := parse("/ip4/172.17.0.2/udp/4747/quic-v1", "/ip4/172.17.0.2/tcp/4747", "/ip6/fd00::2/tcp/4747", relayed)

	require.ElementsMatch(t, parse(random, quic, tcp), maybeForwarded(inside, multiaddr.StringCast(random)))
	require.Equal(t, parse(quic, tcp), maybeForwarded(inside, multiaddr.StringCast(quic)))
	require.Empty(t, maybeForwarded(append(inside, parse(tcp)...), multiaddr.StringCast(random)), "it advertises that IP address")
	require.Empty(t, maybeForwarded(inside, multiaddr.StringCast(relayed)), "that is the relay's address")
	require.Empty(t, maybeForwarded(inside, multiaddr.StringCast("/ip4/127.0.0.1/tcp/5")), "that is this machine")
}

func TestDialbacksAreLimitedPerPeerAndInTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d limiter
		end, ok := d.begin("a")
		require.True(t, ok)
		_, ok = d.begin("a")
		require.False(t, ok)
		for _, p := range []peer.ID{"b", "c", "d"} {
			_, ok = d.begin(p)
			require.True(t, ok)
		}
		_, ok = d.begin("e")
		require.False(t, ok)
		end()
		_, ok = d.begin("a")
		require.False(t, ok, "not so soon")
		synctest.Sleep(cooldown)
		_, ok = d.begin("e")
		require.True(t, ok)
		require.EqualValues(t, 3, d.refused.Load())
	})
}

func TestBusyResponderReportsBusyAndDoesNotDial(t *testing.T) {
	service := func() *Service {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		require.NoError(t, err)
		t.Cleanup(func() { h.Close() })
		d := New(h, Config{Network: "test", Reachability: func() nat.Reachability { return nat.Reachability{} }})
		h.SetStreamHandler(Protocol("test"), d.Serve)
		return d
	}
	requester, busy := service(), service()
	for _, p := range []peer.ID{"1", "2", "3", "4"} {
		_, ok := busy.limiter.begin(p)
		require.True(t, ok)
	}
	require.NoError(t, requester.host.Connect(t.Context(), peer.AddrInfo{ID: busy.host.ID(), Addrs: busy.host.Addrs()}))
	var w Response
	require.ErrorIs(t, requester.request(t.Context(), busy.host.ID(), &w), errBusy)
	require.Empty(t, w.Dials)
	require.NotNil(t, w.Clock)
	require.EqualValues(t, 1, busy.Refused())
}

// peerstoreHost is a host that has only a peerstore.
type peerstoreHost struct {
	host.Host
	peers peerstore.Peerstore
}

func (h peerstoreHost) Peerstore() peerstore.Peerstore { return h.peers }

func TestResponderWaitsForTheAddressesOfANewPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers, err := pstoremem.NewPeerstore()
		require.NoError(t, err)
		defer peers.Close()
		d, began := New(peerstoreHost{peers: peers}, Config{}), time.Now()
		time.AfterFunc(time.Second, func() { peers.AddAddr("late", multiaddr.StringCast("/ip4/11.0.0.1/tcp/1"), time.Hour) })
		d.awaitAddrs("late")
		require.Equal(t, time.Second, time.Since(began))
		d.awaitAddrs("silent")
		require.Equal(t, time.Second+identifyWait, time.Since(began))
	})
}
