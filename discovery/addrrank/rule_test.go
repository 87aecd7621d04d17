package addrrank

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

// fakeHost listens on one address, and is connected to one peer.
type fakeHost struct {
	host.Host
	net fakeNetwork
}

type fakeNetwork struct {
	network.Network
	connected peer.ID
}

const listenAddr = "/ip4/127.0.0.1/tcp/4747"

func (h fakeHost) ID() peer.ID              { return testID(0) }
func (h fakeHost) Network() network.Network { return h.net }

func (fakeNetwork) InterfaceListenAddresses() ([]ma.Multiaddr, error) {
	return []ma.Multiaddr{ma.StringCast(listenAddr)}, nil
}

func (n fakeNetwork) Connectedness(p peer.ID) network.Connectedness {
	if p == n.connected {
		return network.Connected
	}
	return network.NotConnected
}

func testID(n byte) peer.ID { return peer.ID([]byte{0, 1, n}) }

func viaRelay(addr string, relay byte) string {
	return addr + "/p2p/" + testID(relay).String() + "/p2p-circuit"
}

// dialable applies the rule to the addresses of peer 1.
func dialable(r *Rule, addrs ...string) (selected []string) {
	var named []ma.Multiaddr
	for _, addr := range addrs {
		named = append(named, ma.StringCast(addr))
	}
	for _, addr := range r.Dialable(testID(1), named) {
		selected = append(selected, addr.String())
	}
	return selected
}

func TestRule(t *testing.T) {
	const tcp, quic, private = "/ip4/11.0.0.1/tcp/1", "/ip4/11.0.0.1/udp/1/quic-v1", "/ip4/10.0.0.1/tcp/1"
	const connected = 9
	type list = []string
	for name, c := range map[string]struct {
		named, open list
		trusted     list // nil: as in an open network
	}{
		"one port for each host and transport": {
			named: list{tcp, "/ip4/11.0.0.1/tcp/2", quic, "/ip4/11.0.0.1/udp/2/quic-v1"}, open: list{tcp, quic},
		},
		"the peer's own ID is removed": {named: list{tcp + "/p2p/" + testID(1).String()}, open: list{tcp}},
		"another peer's address":       {named: list{tcp + "/p2p/" + testID(2).String()}},
		"only an ID":                   {named: list{"/p2p/" + testID(1).String()}},
		"this host's listen address":   {named: list{listenAddr, tcp}, open: list{tcp}},
		"a port for browsers":          {named: list{"/ip4/11.0.0.1/tcp/2/ws", tcp}, open: list{tcp}},
		"only a port for browsers":     {named: list{tcp + "/ws"}, open: list{tcp + "/ws"}},
		"a connected relay is used once": {
			named: list{viaRelay(private, connected), viaRelay(quic, connected)}, open: list{viaRelay(private, connected)},
		},
		"a public relay": {named: list{viaRelay(tcp, 2), viaRelay(quic, 2)}, open: list{viaRelay(tcp, 2), viaRelay(quic, 2)}},
		"a third new relay": {
			named: list{viaRelay(tcp, 2), viaRelay(tcp, 3), viaRelay(tcp, 4)}, open: list{viaRelay(tcp, 2), viaRelay(tcp, 3)},
		},
		"a private relay":       {named: list{viaRelay(private, 2)}, trusted: list{viaRelay(private, 2)}},
		"a relay with a name":   {named: list{viaRelay("/dns4/example.com/tcp/1", 2)}, trusted: list{viaRelay("/dns4/example.com/tcp/1", 2)}},
		"this host as a relay":  {named: list{viaRelay(tcp, 0)}},
		"a relay without an ID": {named: list{tcp + "/p2p-circuit"}},
		"a chain of relays":     {named: list{viaRelay(viaRelay(tcp, connected), 2)}},
	} {
		t.Run(name, func(t *testing.T) {
			h := fakeHost{net: fakeNetwork{connected: testID(connected)}}
			require.Equal(t, c.open, dialable(&Rule{Host: h}, c.named...))
			if c.trusted == nil {
				c.trusted = c.open
			}
			require.Equal(t, c.trusted, dialable(&Rule{Host: h, Trusted: true}, c.named...))
		})
	}
}

func TestRuleBoundsTheAddressesOfOnePeer(t *testing.T) {
	var named []string
	for i := range 20 {
		named = append(named, fmt.Sprintf("/ip4/11.0.0.%d/tcp/1", i+1))
	}
	require.Len(t, dialable(&Rule{Host: fakeHost{}}, named...), maxDialAddrs)
	require.Empty(t, dialable(&Rule{Host: fakeHost{}, Allows: func(peer.ID, ma.Multiaddr) bool { return false }}, named...))
}

func TestUntrustedPeersShareOneBudgetOfRelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open, trusted := &Rule{Host: fakeHost{}}, &Rule{Host: fakeHost{}, Trusted: true}
		relayAt := func(i int) string { return viaRelay(fmt.Sprintf("/ip4/11.0.0.%d/tcp/1", i+1), 2) }
		for i := range 2 * relayBudget {
			require.Equal(t, i < relayBudget, len(dialable(open, relayAt(i))) == 1, "relay %d", i)
			require.NotEmpty(t, dialable(trusted, relayAt(i)))
		}
		require.NotEmpty(t, dialable(open, relayAt(0)), "a relay is charged once")
		time.Sleep(relayWindow)
		require.NotEmpty(t, dialable(open, relayAt(relayBudget)))
	})
}
