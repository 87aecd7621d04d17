package replica

// This file tests package probe with real TCP sockets.

import (
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
)

// newProber returns a prober on a new host that listens on a loopback TCP port.
func newProber(t *testing.T) (*probe.Prober, host.Host) {
	t.Helper()
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return &probe.Prober{Host: h, Rule: dialRule(h, &Config{}), Timeout: time.Minute}, h // long enough for a busy machine
}

func TestTCPProbeReportsReachedOrRefused(t *testing.T) {
	r, _ := newProber(t)
	_, other := newProber(t)
	addrs := other.Addrs()
	require.Equal(t, liveness.Reached, r.Reach(t.Context(), other.ID(), addrs, nil))
	require.Equal(t, liveness.Unreachable, r.Reach(t.Context(), newPeerID(t), addrs, nil), "a different peer listens there")
	require.Equal(t, addrs[0], r.ListenAddr(t.Context(), other.ID(), addrs))
	require.Nil(t, r.ListenAddr(t.Context(), newPeerID(t), addrs), "a different peer listens there")
	require.False(t, r.Refuses(t.Context(), addrs[0]))
	require.Equal(t, network.NotConnected, r.Host.Network().Connectedness(other.ID()), "it leaves no connection")
	require.NoError(t, other.Close())
	require.True(t, r.Refuses(t.Context(), addrs[0]))
	require.Nil(t, r.ListenAddr(t.Context(), other.ID(), addrs))
	require.Equal(t, liveness.PortRefused, r.Reach(t.Context(), other.ID(), addrs, nil))
	require.Equal(t, liveness.PortRefused, r.Reach(t.Context(), other.ID(), nil, addrs[0]))
	require.Equal(t, liveness.Unreachable, r.Reach(t.Context(), other.ID(), nil, nil))
}

// The kernel closes the sockets of a killed process one at a time, so an immediate redial may find the port still open.
func TestPortThatClosesDuringTheHandshakeCountsAsRefused(t *testing.T) {
	r, _ := newProber(t)
	dying, err := manet.Listen(multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	go func() {
		conn, err := dying.Accept()
		dying.Close()
		if err == nil {
			conn.Close()
		}
	}()
	require.Equal(t, liveness.PortRefused, r.Reach(t.Context(), newPeerID(t), nil, dying.Multiaddr()))
}

// forbidding is a gater that allows no address to be dialled.
type forbidding struct{}

func (forbidding) InterceptPeerDial(peer.ID) bool                      { return true }
func (forbidding) InterceptAddrDial(peer.ID, multiaddr.Multiaddr) bool { return false }
func (forbidding) InterceptAccept(network.ConnMultiaddrs) bool         { return true }
func (forbidding) InterceptSecured(network.Direction, peer.ID, network.ConnMultiaddrs) bool {
	return true
}
func (forbidding) InterceptUpgraded(network.Conn) (bool, control.DisconnectReason) { return true, 0 }

func TestAddressesThatTheGaterForbidsAreNotDialled(t *testing.T) {
	r, own := newProber(t)
	r.Rule = dialRule(own, &Config{Gater: forbidding{}})
	_, other := newProber(t)
	require.Empty(t, r.Dialable(other.ID(), other.Addrs()))
}

// A relay that is already connected may be used, but its refusal is no evidence about the peer.
func TestAPeerIsLookedForAtTheRelaysThatAreConnected(t *testing.T) {
	r, own := newProber(t)
	_, relay := newProber(t)
	p := newPeerID(t)
	addr := multiaddr.StringCast(fmt.Sprintf("%s/p2p/%s/p2p-circuit", relay.Addrs()[0], relay.ID()))
	require.Empty(t, r.Dialable(p, []multiaddr.Multiaddr{addr}))
	require.NoError(t, own.Connect(t.Context(), peer.AddrInfo{ID: relay.ID(), Addrs: relay.Addrs()}))
	require.Equal(t, []multiaddr.Multiaddr{addr}, r.Dialable(p, []multiaddr.Multiaddr{addr}))
	require.Nil(t, r.ListenAddr(t.Context(), p, []multiaddr.Multiaddr{addr}))
}

// A peer that listens on all interfaces advertises its loopback address. With the same port, that address leads to this node.
func TestHostsOwnAddressesAreNotDialled(t *testing.T) {
	r, own := newProber(t)
	elsewhere := multiaddr.StringCast("/ip4/192.0.2.1/tcp/1")
	require.NotEmpty(t, own.Addrs())
	require.Equal(t, []multiaddr.Multiaddr{elsewhere}, r.Dialable(newPeerID(t), append(own.Addrs(), elsewhere)))
}
