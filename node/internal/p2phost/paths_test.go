package p2phost

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

func bothTransports(ip string) []string {
	return []string{"/ip4/" + ip + "/tcp/4747", "/ip4/" + ip + "/udp/4747/quic-v1"}
}

func TestQUICGoesFirstOnlyAfterRecentStall(t *testing.T) {
	p := NewPaths()
	p.holes.Add(netip.MustParseAddr("10.0.0.2"), BlackHole{At: time.Now()})
	p.holes.Add(netip.MustParseAddr("10.0.0.3"), BlackHole{At: time.Now().Add(-preferQUICFor)})
	for ip, tcpFirst := range map[string]bool{"10.0.0.2": false, "10.0.0.3": true, "10.0.0.4": true} {
		ranked := p.RankDials(addrs.MustParse(bothTransports(ip)))
		require.Len(t, ranked, 2)
		first := slices.MinFunc(ranked, func(a, b network.AddrDelay) int { return cmp.Compare(a.Delay, b.Delay) })
		require.Equal(t, tcpFirst, addrs.IsTCP(first.Addr), ip)
	}
}

func TestPeerstoreKeepsRealAddressAmongBridges(t *testing.T) {
	ps, err := NewPeerstore()
	require.NoError(t, err)
	defer ps.Close()
	all := bothTransports("172.31.5.11")
	for i := range 60 {
		all = append(all, bothTransports(fmt.Sprintf("172.17.%d.1", i))...)
	}
	ps.AddAddrs("peer", addrs.MustParse(all), peerstore.ConnectedAddrTTL)
	ps.UpdateAddrs("peer", peerstore.ConnectedAddrTTL, peerstore.TempAddrTTL)
	require.Subset(t, ps.Addrs("peer"), addrs.MustParse(all[:2]))
}
