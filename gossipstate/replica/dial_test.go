package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
)

func TestAMemberIsDialledThroughARelayThatIsNotConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub, asker, hidden, via := c.start(), c.start(), c.start(), c.app().host
		service, err := relay.New(via)
		require.NoError(t, err)
		defer service.Close()
		c.dial(asker.host, hub.host)
		c.dial(hidden.host, hub.host)
		c.dial(hidden.host, via)
		_, err = client.Reserve(t.Context(), hidden.host, peer.AddrInfo{ID: via.ID()})
		require.NoError(t, err)

		circuit := multiaddr.StringCast(fmt.Sprintf("%s/p2p/%s/p2p-circuit", via.Addrs()[0], via.ID()))
		advertised := peer.PeerRecordFromAddrInfo(peer.AddrInfo{ID: hidden.host.ID(), Addrs: []multiaddr.Multiaddr{circuit}})
		envelope, err := record.Seal(advertised, hidden.host.Peerstore().PrivKey(hidden.host.ID()))
		require.NoError(t, err)
		signed, err := envelope.Marshal()
		require.NoError(t, err)
		require.NoError(t, hidden.Describe(t.Context(), Description{Addrs: signed}))
		within(t, time.Minute, "all agree", func() bool { return c.equal(hub, asker, hidden) })

		hidden.host.SetStreamHandler("/test/1", func(s network.Stream) { s.Close() })
		s, err := asker.Stream(t.Context(), hidden.host.ID(), "/test/1")
		require.NoError(t, err)
		defer s.Close()
		require.True(t, s.Conn().Stat().Limited)
	})
}

func TestAReaderIsReferredToRelayedAddresses(t *testing.T) {
	member, via := newPeerID(t), "/p2p/"+newPeerID(t).String()+"/p2p-circuit"
	public, private := "/ip4/11.0.0.1/tcp/1"+via, "/ip4/10.0.0.1/tcp/1"+via
	info := peer.AddrInfo{ID: member, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(public), multiaddr.StringCast(private)}}
	suffix := "/p2p/" + member.String()
	require.Equal(t, []string{public + suffix}, addrsForReader(info, multiaddr.StringCast("/ip4/11.0.0.2/tcp/1")))
	require.Equal(t, []string{public + suffix, private + suffix}, addrsForReader(info, multiaddr.StringCast("/ip4/10.0.0.2/tcp/1")))
}

func TestARelaysRefusalIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		via, hidden, limits := c.app().host, c.app().host, relay.DefaultResources()
		limits.MaxCircuits = 1
		service, err := relay.New(via, relay.WithResources(limits))
		require.NoError(t, err)
		defer service.Close()
		circuit, err := peer.AddrInfoFromString(fmt.Sprintf("%s/p2p/%s/p2p-circuit/p2p/%s", via.Addrs()[0], via.ID(), hidden.ID()))
		require.NoError(t, err)
		require.ErrorContains(t, bootstrap.Dial(t.Context(), c.app().host, conns.Command, *circuit), "the peer has no reservation at that relay")

		c.dial(hidden, via)
		_, err = client.Reserve(t.Context(), hidden, peer.AddrInfo{ID: via.ID()})
		require.NoError(t, err)
		require.NoError(t, bootstrap.Dial(t.Context(), c.app().host, conns.Command, *circuit))
		require.ErrorContains(t, bootstrap.Dial(t.Context(), c.app().host, conns.Command, *circuit), "the relay has reached its limit")
	})
}
