package node

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

// addressed is a host of which only the addresses are known, and what others could dial of them.
type addressed struct {
	confirming
	all, reachable, unreachable []string
}

func (h addressed) AllAddrs() []multiaddr.Multiaddr { return multiaddrs(h.all) }
func (h addressed) ConfirmedAddrs() (reachable, unreachable, unknown []multiaddr.Multiaddr) {
	return multiaddrs(h.reachable), multiaddrs(h.unreachable), nil
}

func TestWhoReachesAHostIsJudgedByWhatOthersSay(t *testing.T) {
	const (
		public  = network.ReachabilityPublic
		private = network.ReachabilityPrivate
		unknown = network.ReachabilityUnknown

		own, router = "/ip4/11.0.0.1/tcp/4747", "/ip4/11.0.0.9/tcp/4747"
	)
	for _, c := range []struct {
		name string
		host addressed
		seen string // where others see it, with spaces between them
		set  func(*NetworkConfig)
		want network.Reachability
	}{
		{"with a private address, seen by nobody", addressed{all: []string{"/ip4/10.0.0.1/tcp/4747"}}, "", nil, unknown},
		{"with a public address", addressed{all: []string{own}}, "", nil, public},
		{"seen where it is", addressed{all: []string{own}}, own, nil, public},
		{"seen at its router's address", addressed{all: []string{"/ip4/10.0.0.1/tcp/4747"}}, router, nil, private},
		{"reached at its router's address", addressed{reachable: []string{router}}, router, nil, public},
		{"behind a firewall", addressed{all: []string{own}, unreachable: []string{own}}, own, nil, private},
		{"half behind a firewall", addressed{reachable: []string{own}, unreachable: []string{"/ip4/11.0.0.1/tcp/80"}}, own, nil, public},
		{"that says where it is reached", addressed{}, router, func(c *NetworkConfig) { c.Announce = []string{router} }, public},
		{"that adds a forwarded port", addressed{}, router, func(c *NetworkConfig) { c.AnnounceAdd = []string{router} }, public},
		{"that adds its address in a VPN", addressed{}, router, func(c *NetworkConfig) { c.AnnounceAdd = []string{"/ip4/100.64.0.1/tcp/1"} }, private},
		{"of which one peer lies", addressed{all: []string{own}}, own + " " + router, nil, public},
		{"behind a router for one version of IP", addressed{all: []string{own}}, own + " /ip6/2a00::9/tcp/1", nil, private},
		{"that knows that nobody does", addressed{all: []string{own}}, own, func(c *NetworkConfig) { c.Relay = RelayOnly }, private},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := &Node{cfg: DefaultConfig(ProfileWAN), interfaces: newInterfaces(), log: slog.New(slog.DiscardHandler)}
			n.interfaces.look = func() ([]multiaddr.Multiaddr, error) {
				return multiaddrs([]string{"/ip4/11.0.0.1", "/ip4/10.0.0.1"}), nil
			}
			if c.set != nil {
				c.set(&n.cfg.Network)
			}
			r := n.newReachability()
			var host confirming = c.host
			r.host.Store(&host)
			for i, addr := range multiaddrs(strings.Fields(c.seen)) {
				r.seen.add(addr, connOf{remote: fmt.Sprintf("/ip4/11.0.1.%d/tcp/1", i)}, time.Now())
			}
			require.Equal(t, c.want, r.judged())

			// Others are told of the router's address only when somebody has reached it.
			require.Equal(t, len(c.host.reachable) == 0 || c.host.reachable[0] != router, r.doubtful(multiaddr.StringCast(router)))
			require.False(t, r.doubtful(multiaddr.StringCast(own)))
		})
	}
}
