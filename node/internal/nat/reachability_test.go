package nat

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// addressed is a fake host with a list of addresses, and those confirmed as reachable or unreachable.
type addressed struct {
	confirmingHost
	all, reachable, unreachable []string
}

func (h addressed) AllAddrs() []multiaddr.Multiaddr { return addrs.MustParse(h.all) }
func (h addressed) ConfirmedAddrs() (reachable, unreachable, unknown []multiaddr.Multiaddr) {
	return addrs.MustParse(h.reachable), addrs.MustParse(h.unreachable), nil
}

func TestReachabilityIsDerivedFromDialBacksAndObservedAddresses(t *testing.T) {
	const (
		public  = network.ReachabilityPublic
		private = network.ReachabilityPrivate
		unknown = network.ReachabilityUnknown

		own, router = "/ip4/11.0.0.1/tcp/4747", "/ip4/11.0.0.9/tcp/4747"
	)
	for _, c := range []struct {
		name string
		host addressed
		seen string // observed addresses, separated by spaces
		set  func(*Config)
		want network.Reachability
	}{
		{"with a private address, seen by nobody", addressed{all: []string{"/ip4/10.0.0.1/tcp/4747"}}, "", nil, unknown},
		{"with a public address", addressed{all: []string{own}}, "", nil, public},
		{"seen where it is", addressed{all: []string{own}}, own, nil, public},
		{"seen at its router's address", addressed{all: []string{"/ip4/10.0.0.1/tcp/4747"}}, router, nil, private},
		{"reached at its router's address", addressed{reachable: []string{router}}, router, nil, public},
		{"behind a firewall", addressed{all: []string{own}, unreachable: []string{own}}, own, nil, private},
		{"half behind a firewall", addressed{reachable: []string{own}, unreachable: []string{"/ip4/11.0.0.1/tcp/80"}}, own, nil, public},
		{"that says where it is reached", addressed{}, router, func(c *Config) { c.Announce = addrs.MustParse([]string{router}) }, public},
		{"that adds a forwarded port", addressed{}, router, func(c *Config) { c.AnnounceAdd = addrs.MustParse([]string{router}) }, public},
		{"that adds its address in a VPN", addressed{}, router, func(c *Config) { c.AnnounceAdd = addrs.MustParse([]string{"/ip4/100.64.0.1/tcp/1"}) }, private},
		{"of which one peer lies", addressed{all: []string{own}}, own + " " + router, nil, public},
		{"behind a router for one version of IP", addressed{all: []string{own}}, own + " /ip6/2a00::9/tcp/1", nil, private},
		{"that knows that nobody does", addressed{all: []string{own}}, own, func(c *Config) { c.RelayOnly = true }, private},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := Config{Logger: slog.New(slog.DiscardHandler), Interfaces: NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
				return addrs.MustParse([]string{"/ip4/11.0.0.1", "/ip4/10.0.0.1"}), nil
			})}
			if c.set != nil {
				c.set(&cfg)
			}
			r := New(cfg)
			var host confirmingHost = c.host
			r.host.Store(&host)
			for i, addr := range addrs.MustParse(strings.Fields(c.seen)) {
				r.observed.add(addr, connOf{remote: fmt.Sprintf("/ip4/11.0.1.%d/tcp/1", i)}, time.Now())
			}
			require.Equal(t, c.want, r.classify())

			// The gateway's address is advertised only once a peer has reached it.
			require.Equal(t, len(c.host.reachable) == 0 || c.host.reachable[0] != router, r.Unconfirmed(multiaddr.StringCast(router)))
			require.False(t, r.Unconfirmed(multiaddr.StringCast(own)))
		})
	}
}
