package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func withPeers(peers ...peer.AddrInfo) nodeOption {
	return withConfig(func(cfg *Config) { cfg.Peers = peers })
}

// asPromptFollower starts a follower whose host does not detect black holes, and which therefore keeps redialling quickly.
func asPromptFollower() nodeOption {
	return func(s *nodeSetup) {
		s.follows = true
		s.host = append(s.host, libp2p.UDPBlackHoleSuccessCounter(nil), libp2p.IPv6BlackHoleSuccessCounter(nil))
	}
}

func TestFollowerKeepsTryingANodeThatIsNotThereYet(t *testing.T) {
	for name, start := range map[string]func(*cluster, *node) *node{
		"given": func(c *cluster, n *node) *node {
			return c.start(asPromptFollower(), withPeers(*host.InfoFromHost(n.host)))
		},
		"given without ID": func(c *cluster, n *node) *node {
			return c.start(asPromptFollower(), withPeers(peer.AddrInfo{Addrs: n.host.Addrs()}))
		},
		"failed Connect": func(c *cluster, n *node) *node {
			follower := c.start(asPromptFollower())
			require.Error(c.t, follower.host.Connect(c.t.Context(), *host.InfoFromHost(n.host)))
			return follower
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				n := c.start()
				n.set(t, "color", "teal")
				c.partition(func(index int) int { return index })
				follower := start(c, n)
				time.Sleep(5 * time.Minute) // the peerstore forgets the address
				c.partition(nil)
				within(t, 5*time.Second, "it has the key", func() bool { return follower.get(t, "color") == "teal" })
			})
		})
	}
}

func TestFollowerStartsOfflineAndFindsItsStoredNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disk := newCluster(t), withStore(openStore(t, t.TempDir()))
		n := c.start()
		n.set(t, "color", "teal")
		follower := c.start(asPromptFollower(), disk)
		c.connect(follower, n)
		follower.comesToBe(ContactCurrent)
		time.Sleep(2 * time.Second) // the next maintenance stores both
		follower.kill()

		c.partition(func(index int) int { return index })
		follower = c.start(asPromptFollower(), disk)
		n.set(t, "color", "red")
		time.Sleep(time.Minute)
		require.Equal(t, "teal", follower.get(t, "color"))
		require.Equal(t, ContactSyncing, follower.Contacts()[1].State)
		c.partition(nil)
		within(t, 5*time.Second, "it has the new value", func() bool { return follower.get(t, "color") == "red" })
	})
}

func TestFollowerUsesOneOfItsGivenPeers(t *testing.T) {
	onFeed(t, 2, func(t *testing.T, f *feedNet) {
		var peers []peer.AddrInfo
		for _, n := range f.nodes {
			peers = append(peers, *host.InfoFromHost(n.host))
		}
		reader := f.start(asFollower(), underAuthorities(f.authority.key), withPeers(peers...))
		requireRumor(t, f.authority, reader)
		time.Sleep(time.Minute)
		require.Len(t, reader.host.Network().Peers(), 1)
	})
}

// behindRelay returns an address of n at a relay with the default limits. Later hosts reach no other earlier one.
func (c *cluster) behindRelay(n *node) peer.AddrInfo {
	h, _ := c.newHost(newKey(c.t))
	service, err := relay.New(h)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _, _ = service.Close(), h.Close() })
	c.dial(n.bare, h)
	_, err = client.Reserve(c.t.Context(), n.bare, *host.InfoFromHost(h))
	require.NoError(c.t, err)
	relayIndex := c.hosts - 1
	c.blocked.Store(new(func(from, to int) bool { return min(from, to) < relayIndex && max(from, to) > relayIndex }))
	circuit := multiaddr.StringCast(h.Addrs()[0].String() + "/p2p/" + h.ID().String() + "/p2p-circuit")
	return peer.AddrInfo{ID: n.host.ID(), Addrs: []multiaddr.Multiaddr{circuit}}
}

func TestFollowerWorksOverALimitedRelay(t *testing.T) {
	follow := func(t *testing.T, c *cluster, n *node, options ...nodeOption) {
		n.awaitReady(t)
		n.writeLarge(t, randomValue) // six times what the relay allows one connection
		follower := c.start(append(options, asFollower(), asGuest(), withPeers(c.behindRelay(n)))...)
		within(t, 30*time.Second, "the keys arrive", func() bool { return len(follower.get(t, "large/79")) > 0 })
		time.Sleep(3 * time.Minute) // the relay also ends each connection after two minutes
		n.set(t, "color", "teal")
		within(t, 15*time.Second, "a poll brings the write", func() bool { return follower.get(t, "color") == "teal" })
		require.Equal(t, network.Limited, follower.host.Network().Connectedness(n.host.ID()))
	}
	t.Run("open", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			follow(t, c, c.start())
		})
	})
	t.Run("feed", func(t *testing.T) {
		keepsRelay := withConfig(func(cfg *Config) {
			cfg.KeepNonMember = func(_ context.Context, c network.Conn) bool { return c.Stat().Direction == network.DirOutbound }
		})
		onFeed(t, 1, func(t *testing.T, f *feedNet) { follow(t, f.cluster, f.members[0], underAuthorities(f.authority.key)) }, keepsRelay)
	})
}
