package hostaddr

import (
	"net/netip"
	"testing"

	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestGaterAllowsOnlyPrivateAddressesOfItsOwnNetwork(t *testing.T) {
	const rented, cloud = "eth0=11.0.0.5/24 eth1=10.1.0.5/24 docker0=172.17.0.1/16", "eth0=172.31.4.7/20"
	restricted := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12")}
	for _, c := range []struct {
		machine, to string
		allowed     bool
	}{
		{rented, "11.9.9.9", true},
		{rented, "10.1.0.6", true},
		{rented, "172.17.0.2", true},
		{rented, "192.168.1.7", true}, // not restricted
		{rented, "10.1.1.6", false},
		{rented, "172.17.0.1", false},
		{cloud, "172.31.200.1", true},
		{cloud, "172.17.0.1", false},
	} {
		g, addr := NewGater(nil, restricted), multiaddr.StringCast("/ip4/"+c.to+"/tcp/4747")
		g.view = func() view { return machine(c.machine).view }
		require.Equal(t, c.allowed, g.InterceptAddrDial("", addr), c)
		g.PermitResolved(t.Context(), addr)
		require.True(t, g.InterceptAddrDial("", addr), c)
	}
}

func TestGaterPermitsWhatABootstrapNameResolvesTo(t *testing.T) {
	g := NewGater(&Machine{}, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
	addr := multiaddr.StringCast("/ip4/127.0.0.1/tcp/1")
	require.False(t, g.InterceptAddrDial("", addr))
	_, err := g.Resolver().ResolveDNSComponent(t.Context(), multiaddr.StringCast("/dns4/localhost/tcp/1"), 8)
	require.NoError(t, err)
	require.True(t, g.InterceptAddrDial("", addr))
}
