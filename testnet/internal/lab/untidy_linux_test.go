package lab

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryHostHasExtraInterfacesAndAddresses(t *testing.T) {
	l := public(t, 1)
	_, err := l.AddHost()
	require.NoError(t, err)
	_, err = l.AddNAT(Cone, 1)
	require.NoError(t, err)
	require.NoError(t, l.SetAddr(1, netip.MustParseAddr("11.0.0.9")))
	for i, ipv6 := range []string{"3fff::b00:1/", "3fff::b00:9/", "fd00::c0a8:102/"} {
		var addrs []net.Addr
		require.NoError(t, l.Do(i, func() { addrs, err = net.InterfaceAddrs() }))
		require.NoError(t, err)
		for _, want := range []string{"172.17.0.1/", "172.18.0.1/", "10.0.2.15/", ipv6} {
			require.Contains(t, fmt.Sprint(addrs), want)
		}
	}
}

func TestMulticastPassesOnlyIfAllowed(t *testing.T) {
	l := public(t, 2)
	echo(t, l, 1)
	conn, allHosts := socket(t, l, 0, "0.0.0.0:0"), netip.MustParseAddr("224.0.0.1")
	require.Zero(t, answers(t, conn, allHosts, 1, patience))
	require.NoError(t, l.AllowMulticast(0))
	require.Equal(t, 1, answers(t, conn, allHosts, 1, surely))
}
