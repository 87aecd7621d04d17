package addrrank

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func bothTransports(ips ...string) (addrs []ma.Multiaddr) {
	for _, ip := range ips {
		addrs = append(addrs, ma.StringCast("/ip4/"+ip+"/tcp/4747"), ma.StringCast("/ip4/"+ip+"/udp/4747/quic-v1"))
	}
	return addrs
}

// series formats the numbers 17 to 30.
func series(format string) (texts []string) {
	for i := 17; i <= 30; i++ {
		texts = append(texts, fmt.Sprintf(format, i))
	}
	return texts
}

func TestRealAddressRanksAboveBridges(t *testing.T) {
	for name, c := range map[string]struct {
		bridges, real string
		local         []string
	}{
		"both hosts have the bridges":        {"172.%d.0.254", "172.31.5.11", series("172.%d.0.254/16")},
		"only the peer has them":             {"172.%d.0.1", "172.31.5.11", nil},
		"the peer is this subnet's gateway":  {"172.%d.0.1", "172.31.5.1", []string{"172.31.5.12/24"}},
		"the peer is another range's router": {"172.%d.0.1", "192.168.1.1", nil},
		"the peer is on this machine":        {"172.%d.0.1", "172.31.5.11", append(series("172.%d.0.1/16"), "172.31.5.11/24")},
	} {
		var local []netip.Prefix
		for _, text := range c.local {
			local = append(local, netip.MustParsePrefix(text))
		}
		addrs := slices.Concat(bothTransports("127.0.0.1"), bothTransports(series(c.bridges)...), bothTransports(c.real))
		require.Subset(t, sorted(addrs, local)[:6], bothTransports(c.real, "127.0.0.1"), name)
	}
}

func TestTrimDropsOnlyBridges(t *testing.T) {
	others := bothTransports(series("172.31.%d.77")...)
	trimmed := Trim(append(bothTransports(series("172.%d.99.1")...), others...), 4)
	require.Subset(t, trimmed, others)
	require.LessOrEqual(t, len(trimmed), len(others)+4)
}
