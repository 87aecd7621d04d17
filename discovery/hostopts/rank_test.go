package hostopts

import (
	"cmp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestTCPIsDialledFirstOnlyOnTheLocalNetwork(t *testing.T) {
	const relay = "/p2p/12D3KooWJBaFoQhDUZ43cPstjynvtPXLN7U1qFwcPpjMWbFYEFHm/p2p-circuit"
	for _, test := range []struct {
		name  string
		addrs []string
		first string
	}{
		{"a machine of this site", []string{"/ip4/10.0.0.7/udp/4747/quic-v1", "/ip4/10.0.0.7/tcp/4747"}, "/ip4/10.0.0.7/tcp/4747"},
		{"this machine", []string{"/ip6/::1/udp/4747/quic-v1", "/ip6/::1/tcp/4747"}, "/ip6/::1/tcp/4747"},
		{"one that listens by QUIC alone", []string{"/ip4/10.0.0.7/udp/4747/quic-v1"}, "/ip4/10.0.0.7/udp/4747/quic-v1"},
		{"one on the Internet", []string{"/ip4/11.1.2.3/tcp/4747", "/ip4/11.1.2.3/udp/4747/quic-v1"}, "/ip4/11.1.2.3/udp/4747/quic-v1"},
		{"behind a relay of this site", []string{"/ip4/10.0.0.7/tcp/4747" + relay, "/ip4/10.0.0.7/udp/4747/quic-v1" + relay}, "/ip4/10.0.0.7/udp/4747/quic-v1" + relay},
	} {
		t.Run(test.name, func(t *testing.T) {
			var addrs []multiaddr.Multiaddr
			for _, s := range test.addrs {
				addrs = append(addrs, multiaddr.StringCast(s))
			}
			ranked := Config{}.rank(addrs)
			require.Len(t, ranked, len(test.addrs), "all are dialled in the end")
			for _, r := range ranked {
				if r.Addr.String() == test.first {
					require.Zero(t, r.Delay)
				} else {
					require.GreaterOrEqual(t, r.Delay, 30*time.Millisecond, r.Addr)
				}
			}
		})
	}
}

func TestOnlyDirectQUICOnTheLocalNetworkWaitsForTheTCPHandshakes(t *testing.T) {
	const relay = "/p2p/12D3KooWJBaFoQhDUZ43cPstjynvtPXLN7U1qFwcPpjMWbFYEFHm/p2p-circuit"
	for addr, want := range map[string]time.Duration{
		"/ip4/10.0.0.7/udp/4747/quic-v1":         quicDelay,
		"/ip4/10.0.0.8/udp/4747/quic-v1" + relay: relayDelay,
		"/ip4/127.0.0.1/udp/4747/quic-v1":        loopbackDelay,
		"/ip4/11.1.2.3/udp/4747/quic-v1":         0,
	} {
		ranked := Config{}.rank([]multiaddr.Multiaddr{multiaddr.StringCast(addr), multiaddr.StringCast("/ip4/10.0.0.7/tcp/4747")})
		require.Len(t, ranked, 2)
		require.Equal(t, addr, ranked[1].Addr.String())
		require.Equal(t, want, ranked[1].Delay, addr)
	}
}

func bothTransports(ip string) []multiaddr.Multiaddr {
	return []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/" + ip + "/tcp/4747"), multiaddr.StringCast("/ip4/" + ip + "/udp/4747/quic-v1")}
}

func dialOrder(cfg Config, list []multiaddr.Multiaddr) (order []multiaddr.Multiaddr) {
	ranked := cfg.rank(list)
	slices.SortFunc(ranked, func(a, b network.AddrDelay) int { return cmp.Compare(a.Delay, b.Delay) })
	for _, r := range ranked {
		order = append(order, r.Addr)
	}
	return order
}

func TestTransportThatFailedLastIsDialledLastForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Failures: new(Failures)}
		list, elsewhere := bothTransports("10.0.0.2"), bothTransports("10.0.0.3")
		quicFirst := []multiaddr.Multiaddr{list[1], list[0]}
		cfg.Failures.add(multiaddr.StringCast("/ip4/10.0.0.2/tcp/50123"))
		require.Equal(t, quicFirst, dialOrder(cfg, list))
		require.Equal(t, elsewhere, dialOrder(cfg, elsewhere))

		cfg.Failures.add(list[1])
		require.Equal(t, list, dialOrder(cfg, list), "both have failed")

		cfg.Failures.add(list[0])
		time.Sleep(failureTTL)
		require.Equal(t, list, dialOrder(cfg, list))
	})
}

func TestAddressesForBrowsersAreDialledLastOrNever(t *testing.T) {
	list := append(bothTransports("10.0.0.2"), multiaddr.StringCast("/ip4/10.0.0.2/tcp/4748/ws"))
	require.Equal(t, list[:2], dialOrder(Config{}, list))
	require.Equal(t, list, dialOrder(Config{DialsBrowserAddrs: true}, list))
}
