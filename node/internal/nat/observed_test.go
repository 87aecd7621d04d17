package nat

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// connOf is a fake connection with only its addresses and direction.
type connOf struct {
	network.Conn
	remote    string
	direction network.Direction
}

func (c connOf) RemoteMultiaddr() multiaddr.Multiaddr { return multiaddr.StringCast(c.remote) }
func (c connOf) RemotePeer() peer.ID                  { return "p" }
func (c connOf) Stat() network.ConnStats {
	return network.ConnStats{Direction: c.direction}
}

func TestNATMappingIsInferredFromTwoOutboundConnections(t *testing.T) {
	const out, in = network.DirOutbound, network.DirInbound
	type seen struct {
		at, by string
		dir    network.Direction
	}
	for _, c := range []struct {
		name     string
		seen     []seen
		udp, tcp string
	}{
		{"by one", []seen{{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.1/udp/1", out}}, "", ""},
		{"by two", []seen{
			{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.1/udp/1", out}, {"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.2/udp/1", out},
		}, MappingSame, ""},
		{"at two ports", []seen{
			{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.1/udp/1", out}, {"/ip4/11.0.0.9/udp/2/quic-v1", "/ip4/11.0.0.2/udp/1", out},
		}, MappingVaries, ""},
		{"at another port later, by the same host", []seen{
			{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.1/udp/1", out}, {"/ip4/11.0.0.9/udp/2/quic-v1", "/ip4/11.0.0.1/udp/7", out},
		}, "", ""},
		{"by one that came by a forwarded port", []seen{
			{"/ip4/11.0.0.9/tcp/1", "/ip4/11.0.0.1/tcp/1", out}, {"/ip4/11.0.0.9/tcp/4747", "/ip4/11.0.0.2/tcp/1", in},
		}, "", ""},
		{"by both transports", []seen{
			{"/ip4/11.0.0.9/tcp/1", "/ip4/11.0.0.1/tcp/1", out}, {"/ip4/11.0.0.9/udp/2/quic-v1", "/ip4/11.0.0.2/udp/1", out},
		}, "", ""},
		{"by two, and over the other version of IP", []seen{
			{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.1/udp/1", out}, {"/ip6/2a00::9/udp/1/quic-v1", "/ip6/2a00::1/udp/1", out},
			{"/ip4/11.0.0.9/udp/1/quic-v1", "/ip4/11.0.0.2/udp/1", out},
		}, MappingSame, ""},
		{"by two, after the router has moved", []seen{
			{"/ip4/11.0.0.8/tcp/1", "/ip4/11.0.0.3/tcp/1", out},
			{"/ip4/11.0.0.9/tcp/1", "/ip4/11.0.0.1/tcp/1", out}, {"/ip4/11.0.0.9/tcp/1", "/ip4/11.0.0.2/tcp/1", out},
		}, "", MappingSame},
		{"on a private network", []seen{
			{"/ip4/10.0.0.9/tcp/1", "/ip4/10.0.0.1/tcp/1", out}, {"/ip4/10.0.0.9/tcp/2", "/ip4/10.0.0.2/tcp/1", out},
		}, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s observations
			for _, at := range c.seen {
				s.add(multiaddr.StringCast(at.at), connOf{remote: at.by, direction: at.dir}, time.Unix(1_800_000_000, 0))
			}
			require.Equal(t, c.udp, s.mapping(false), "UDP")
			require.Equal(t, c.tcp, s.mapping(true), "TCP")
		})
	}
}

func TestOldObservedAddressesExpire(t *testing.T) {
	at := time.Unix(1_800_000_000, 0)
	var s observations
	s.add(multiaddr.StringCast("/ip4/11.0.0.9/tcp/1"), connOf{remote: "/ip4/11.0.0.1/tcp/1"}, at)
	s.add(multiaddr.StringCast("/ip4/11.0.0.8/tcp/1"), connOf{remote: "/ip4/11.0.0.2/tcp/1"}, at.Add(time.Minute))
	require.Equal(t, addrs.MustParse([]string{"/ip4/11.0.0.8/tcp/1", "/ip4/11.0.0.9/tcp/1"}), s.addrs(), "the newest first")
	s.add(multiaddr.StringCast("/ip4/11.0.0.7/tcp/1"), connOf{remote: "/ip4/11.0.0.3/tcp/1"}, at.Add(observationTTL))
	require.Equal(t, addrs.MustParse([]string{"/ip4/11.0.0.7/tcp/1", "/ip4/11.0.0.8/tcp/1"}), s.addrs())
}

func TestRecheckDropsContradictedAddresses(t *testing.T) {
	began := time.Unix(1e9, 0)
	var s observations
	see := func(addr, by string, at time.Time) { s.add(multiaddr.StringCast(addr), connOf{remote: by}, at) }
	before := began.Add(-time.Minute)
	see("/ip4/11.0.0.1/tcp/1", "/ip4/12.0.0.1/tcp/1", before)
	see("/ip4/11.0.0.1/udp/1/quic-v1", "/ip4/12.0.0.2/udp/1/quic-v1", before)
	see("/ip6/2600::1/tcp/1", "/ip6/2600::2/tcp/1", before)
	s.dropContradicted(began)
	require.Len(t, s, 3, "no peer answered")

	see("/ip4/11.0.0.1/udp/1/quic-v1", "/ip4/12.0.0.3/udp/1/quic-v1", began)
	see("/ip4/11.0.0.2/udp/1/quic-v1", "/ip4/12.0.0.4/udp/1/quic-v1", began)
	s.dropContradicted(began)
	require.Len(t, s, 5, "one peer confirmed the old address")

	began = began.Add(time.Minute)
	see("/ip4/11.0.0.3/udp/1/quic-v1", "/ip4/12.0.0.3/udp/1/quic-v1", began)
	s.dropContradicted(began)
	require.Equal(t, []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/11.0.0.3/udp/1/quic-v1"), multiaddr.StringCast("/ip6/2600::1/tcp/1")}, s.addrs())
}
