package probe

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestARefusalIsConclusiveOnlyWhereTheMemberListened(t *testing.T) {
	addrs := func(all ...string) (out []multiaddr.Multiaddr) {
		for _, s := range all {
			out = append(out, multiaddr.StringCast(s))
		}
		return out
	}
	bridge, lan, quic := "/ip4/172.17.0.1/tcp/4001", "/ip4/192.0.2.7/tcp/4001", "/ip4/192.0.2.7/udp/4001/quic-v1"
	for name, test := range map[string]struct {
		addrs []multiaddr.Multiaddr
		port  string
		tell  []multiaddr.Multiaddr
	}{
		"the port is known":                   {addrs(bridge, lan, quic), lan, addrs(lan)},
		"it is not, so all must refuse":       {addrs(bridge, lan, quic), "", addrs(bridge, lan)},
		"a host without a TCP port cannot":    {addrs(bridge, quic), "", nil},
		"a name is a host, too":               {addrs(lan, "/dns4/a.example/udp/1/quic-v1"), "", nil},
		"the port is not among the addresses": {addrs(quic), lan, addrs(lan)},
		"there is no address":                 {nil, "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			var port multiaddr.Multiaddr
			if test.port != "" {
				port = multiaddr.StringCast(test.port)
			}
			require.Equal(t, test.tell, conclusiveAddrs(test.addrs, port))
		})
	}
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

func TestTheGaterOfTheHostIsAsked(t *testing.T) {
	r, _ := newProber(t)
	r.Gater = forbidding{}
	_, other := newProber(t)
	require.Empty(t, r.Dialable(other.ID(), other.Addrs()))
}

func TestOnlyDirectAddressesOfThePeerAreDialled(t *testing.T) {
	r, _ := newProber(t)
	p, q := newPeerID(t), newPeerID(t)
	var addrs []multiaddr.Multiaddr
	for _, s := range []string{
		"/ip4/192.0.2.1/tcp/1", "/ip4/192.0.2.1/tcp/1/p2p/" + p.String(), "/ip4/192.0.2.2/tcp/1/p2p/" + q.String(),
		"/ip4/192.0.2.3/tcp/1/p2p/" + q.String() + "/p2p-circuit", "/p2p/" + p.String(),
	} {
		addrs = append(addrs, multiaddr.StringCast(s))
	}
	require.Equal(t, addrs[:1], r.Dialable(p, addrs))
	udp := multiaddr.StringCast("/ip4/192.0.2.1/udp/1/quic-v1")
	addrs = append(addrs, multiaddr.StringCast("/ip4/192.0.2.1/tcp/2"), udp, multiaddr.StringCast("/ip4/192.0.2.1/udp/2/quic-v1"))
	require.Equal(t, []multiaddr.Multiaddr{addrs[0], udp}, r.Dialable(p, addrs), "one TCP and one UDP address per host")
	for i := range 20 {
		addrs = append(addrs, multiaddr.StringCast(fmt.Sprintf("/ip4/192.0.2.%d/tcp/1", i+9)))
	}
	require.Len(t, r.Dialable(p, addrs), maxDialAddrs)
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
	require.Empty(t, conclusiveAddrs([]multiaddr.Multiaddr{addr}, nil))
	require.Nil(t, r.ListenAddr(t.Context(), p, []multiaddr.Multiaddr{addr}))
}

// A peer that listens on all interfaces advertises its loopback address. With the same port, that address leads to this node.
func TestOwnAddressesOfTheHostLeadToNoPeer(t *testing.T) {
	r, own := newProber(t)
	elsewhere := multiaddr.StringCast("/ip4/192.0.2.1/tcp/1")
	require.NotEmpty(t, own.Addrs())
	require.Equal(t, []multiaddr.Multiaddr{elsewhere}, r.Dialable(newPeerID(t), append(own.Addrs(), elsewhere)))
}
