package hostaddr

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

const untidy = "nat0=10.0.2.15/24 docker0=172.17.0.1/16 eth1=192.168.56.10/24 wg0=10.8.0.1/24 eth1=fd00::10/64"

// machine has the given addresses, and an IPv4 default route through the first. Like Linux, it sends from the oldest
// IPv4 address of a subnet and from the newest IPv6 address.
func machine(addresses string) (c choice) {
	var advertised []multiaddr.Multiaddr
	for field := range strings.FieldsSeq(addresses) {
		device, prefix, _ := strings.Cut(field, "=")
		l := local{netip.MustParsePrefix(prefix), device}
		addr, _ := manet.FromIP(l.Addr().AsSlice())
		c.locals, advertised = append(c.locals, l), append(advertised, addr)
	}
	c.candidates = addrrank.IPs(advertised)
	c.source = func(to netip.Addr) netip.Addr {
		order, byDefault := slices.All(c.locals), c.locals[0].Addr()
		if to.Is6() {
			order, byDefault = slices.Backward(c.locals), netip.Addr{}
		}
		for _, l := range order {
			if l.Contains(to) {
				return l.Addr()
			}
		}
		return byDefault
	}
	return c
}

func ips(text string) (all []netip.Addr) {
	for field := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParseAddr(field))
	}
	return all
}

func TestAddressChoiceFollowsSettingAndConnectedMembers(t *testing.T) {
	const lan, floating = "192.168.56.10 fd00::10", untidy + " eth1=192.168.56.2/24 eth1=fd00::2/64"
	for name, c := range map[string]struct{ machine, setting, members, want string }{
		"alone":                 {untidy, "", "", "10.0.2.15"},
		"members on the LAN":    {untidy, "", "192.168.56.11", lan},
		"connected over IPv6":   {untidy, "", "fd00::11", lan},
		"hub of a VPN":          {untidy, "", "10.8.0.2 10.8.0.3 192.168.56.11", "10.8.0.1"},
		"members in containers": {untidy, "", "172.17.0.2 172.17.0.3 192.168.56.11", lan},
		"member on the machine": {untidy, "", "10.8.0.1", "10.0.2.15"},
		"floating IPs":          {floating, "", "fd00::11 192.168.56.12", lan},
		"only IPv6":             {"nat0=10.0.2.15/24 eth1=fd00::10/64 eth1=fd00::2/64", "", "fd00::11", "fd00::10"},
		"set by address":        {floating, "192.168.56.2", "192.168.56.11", "192.168.56.2"},
		"set by interface":      {floating, "eth1", "10.8.0.2", lan},
		"set by prefix":         {floating, "192.168.0.0/16", "10.8.0.2", "192.168.56.10"},
		"set to IPv6":           {floating, "fd00::/8", "192.168.56.11", "fd00::10"},
		"set to a bridge":       {untidy, "docker0", "192.168.56.11", "172.17.0.1"},
		"interface is missing":  {untidy, "tun0", "192.168.56.11", addrrank.NoAddress},
	} {
		chooser := Chooser{Setting: Setting(c.setting)}
		require.Equal(t, c.want, chooser.choose(machine(c.machine), ips(c.members)), name)
	}
}

func TestChoiceIsStableAcrossRestarts(t *testing.T) {
	const lan, vpn = "192.168.56.10 fd00::10", "10.8.0.1"
	dir := t.TempDir()
	for i, step := range []struct {
		machine      string
		onLAN, onVPN int
		want         string
	}{
		{untidy, 0, 0, lan}, // towards the bootstrap peer
		{untidy, 0, 1, vpn},
		{untidy, 0, 0, vpn},
		{untidy, 12, 8, vpn},
		{untidy, 19, 1, lan},
		{untidy, 8, 12, lan},
		{"eth0=10.1.1.5/24 docker0=172.17.0.1/16", 0, 0, "10.1.1.5"}, // the disk has moved
	} {
		chooser := Chooser{Dir: dir}
		chooser.Load(ips("192.168.56.11"))
		members := ips(strings.Repeat("192.168.56.11 ", step.onLAN) + strings.Repeat("10.8.0.2 ", step.onVPN))
		require.Equal(t, step.want, chooser.choose(machine(step.machine), members), "step %d", i)
	}
}

func TestSettingRejectsMistypedAddresses(t *testing.T) {
	for _, s := range []Setting{"", "eth0", "eth0.7", "Ethernet 2", "10.0.0.7", "fd00::7", "10.8.0.0/24"} {
		require.True(t, s.Valid(), s)
	}
	for _, s := range []Setting{"0.0.0.0", "10.0.0", "10.0.0.7:4747", "10.0.0.0/33", "db.example", "fe80::1", "a,b"} {
		require.False(t, s.Valid(), s)
	}
}
