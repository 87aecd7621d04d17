package probe

import (
	"testing"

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
		"a relay is not the member":           {addrs(lan + "/p2p-circuit"), "", nil},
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
