package live

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestRankedIPsPreferTheMachinesOwnNetwork(t *testing.T) {
	for advertised, want := range map[string]string{
		"/ip4/127.0.0.1/tcp/1 /ip4/127.0.0.1/udp/1":                       "[127.0.0.1]",
		"/ip4/172.17.0.1 /ip4/192.168.1.1 /ip4/127.0.0.1":                 "[192.168.1.1 172.17.0.1]",
		"/ip6/fd00::7 /ip4/10.88.0.1 /ip4/203.0.113.7 /ip4/192.168.1.7":   "[192.168.1.7 203.0.113.7 10.88.0.1 fd00::7]",
		"/ip4/203.0.113.7/tcp/1/p2p-circuit /dns4/a.example /ip6/fe80::1": "[]",
	} {
		var addrs []multiaddr.Multiaddr
		for text := range strings.FieldsSeq(advertised) {
			addrs = append(addrs, multiaddr.StringCast(text))
		}
		require.Equal(t, want, fmt.Sprint(rankedIPs(addrs)))
	}
}
