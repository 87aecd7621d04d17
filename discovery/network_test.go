package discovery

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/metrics"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

// cluster is a set of nodes on a simulated network in virtual time: QUIC, 10 ms each way.
type cluster struct {
	t     *testing.T
	net   *quicnet.Network
	split atomic.Pointer[func(ip net.IP) int] // maps an address to its partition; packets do not cross partitions
	nodes []*node
}

// node is a host that runs discovery.
type node struct {
	host.Host
	found *Discovery
	stop  func()
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t}
	c.net = quicnet.New(t, func(p *simnet.Packet) time.Duration {
		from, to := quicnet.Ends(p)
		if part := c.split.Load(); part != nil && (*part)(from) != (*part)(to) {
			return quicnet.Lost
		}
		return 10 * time.Millisecond
	})
	return c
}

// host starts the i-th host of the cluster, without discovery.
func (c *cluster) host(i int, more ...libp2p.Option) host.Host {
	c.t.Helper()
	key, _ := newPeer(c.t)
	return c.hostOf(key, i, more...)
}

// hostOf is like host, with the given key.
func (c *cluster) hostOf(key crypto.PrivKey, i int, more ...libp2p.Option) host.Host {
	c.t.Helper()
	keepDialling := libp2p.UDPBlackHoleSuccessCounter(nil) // otherwise many failed dials stop all later ones
	h := c.net.Host(fmt.Sprint("1.0.0.", i+1), 20e6, libp2p.Identity(key), keepDialling, libp2p.ChainOptions(more...))
	c.t.Cleanup(func() { h.Close() })
	return h
}

func newPeer(t *testing.T) (crypto.PrivKey, peer.ID) {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	return key, id
}

// discover runs discovery for network on h until the node's stop function is called.
func (c *cluster) discover(h host.Host, network string) *node {
	c.t.Helper()
	cfg := DefaultConfig()
	cfg.OwnsHost = true
	cfg.Network = network
	d, err := New(h, cfg)
	require.NoError(c.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	n := &node{Host: h, found: d, stop: func() {
		cancel()
		if done != nil {
			require.NoError(c.t, <-done)
			done = nil
		}
	}}
	c.t.Cleanup(n.stop)
	return n
}

// start adds n nodes that know only the first node of the cluster.
func (c *cluster) start(n int, more ...func() libp2p.Option) {
	c.t.Helper()
	for range n {
		var opts []libp2p.Option
		for _, option := range more {
			opts = append(opts, option())
		}
		h := c.host(len(c.nodes), opts...)
		c.nodes = append(c.nodes, c.discover(h, "test"))
		if first := c.nodes[0]; first.Host != h {
			require.NoError(c.t, h.Connect(context.Background(), peer.AddrInfo{ID: first.ID(), Addrs: first.Addrs()}))
		}
	}
}

func (n *node) close() { n.stop(); n.Host.Close() }

// degree returns how many of nodes n is connected to.
func (n *node) degree(nodes []*node) int {
	degree := 0
	for _, o := range nodes {
		if n.Network().Connectedness(o.ID()) == network.Connected {
			degree++
		}
	}
	return degree
}

// connected reports whether nodes form one connected component in which each has least or more neighbours.
func connected(nodes []*node, least int) bool {
	reached := map[peer.ID]bool{nodes[0].ID(): true}
	for queue := nodes[:1]; len(queue) > 0; queue = queue[1:] {
		for _, o := range nodes {
			if !reached[o.ID()] && queue[0].Network().Connectedness(o.ID()) == network.Connected {
				reached[o.ID()] = true
				queue = append(queue[:len(queue):len(queue)], o)
			}
		}
	}
	for _, n := range nodes {
		if n.degree(nodes) < least {
			return false
		}
	}
	return len(reached) == len(nodes)
}

// within waits in virtual time until cond holds.
func within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for synctest.Wait(); !cond(); synctest.Wait() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", limit, what)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func TestNodesFormOneNetworkThatOutlivesTheBootstrapPeer(t *testing.T) {
	for _, size := range []int{2, 3, 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				started := time.Now()
				c.start(size)
				least := min(4, size-1)
				within(t, 15*time.Second, "one component with enough neighbours", func() bool { return connected(c.nodes, least) })
				t.Logf("formed after %v", time.Since(started))

				c.nodes[0].close()
				rest := c.nodes[1:]
				within(t, 15*time.Second, "one component without the first node", func() bool {
					return connected(rest, min(4, len(rest)-1))
				})
			})
		})
	}
}

func TestCountersReflectDiscoveryActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		started := time.Now()
		c.start(4)
		within(t, 15*time.Second, "everyone found everyone", func() bool { return connected(c.nodes, 3) })
		synctest.Sleep(time.Minute)
		for _, n := range c.nodes {
			got := n.found.Counters()
			require.Equal(t, 3, got.Neighbours)
			require.Equal(t, 3, got.RoutingTable)
			require.NotZero(t, got.Candidates)
			require.NotZero(t, got.Advertisements)
			require.NotZero(t, got.Lookups)
			require.NotZero(t, got.Found)
			require.True(t, got.LastAdvertise.After(started))
			require.Zero(t, got.AdvertiseFailures+got.LookupFailures)
			require.Zero(t, got.Dropped)
			require.Zero(t, got.DialsRefused+got.DialsTimeout+got.DialsOther)
		}
		c.nodes[0].stop()
		require.Zero(t, c.nodes[0].found.Counters().RoutingTable)
	})
}

// dhtBytes counts the bytes sent on DHT streams.
type dhtBytes struct {
	metrics.Reporter
	sent atomic.Int64
}

func (*dhtBytes) LogSentMessage(int64)                             {}
func (*dhtBytes) LogRecvMessage(int64)                             {}
func (*dhtBytes) LogRecvMessageStream(int64, protocol.ID, peer.ID) {}
func (b *dhtBytes) LogSentMessageStream(n int64, p protocol.ID, _ peer.ID) {
	if p == dhtProtocol("test") {
		b.sent.Add(n)
	}
}

func TestDHTIsIdleOnceTheNetworkHasFormed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var count dhtBytes
		const size = 32 // the first node has more peers than fit in a bucket
		c.start(size, func() libp2p.Option { return libp2p.BandwidthReporter(&count) })
		within(t, 15*time.Second, "one component", func() bool { return connected(c.nodes, 4) })
		synctest.Sleep(time.Minute) // until all nodes have stored their records
		began := count.sent.Load()
		require.NotZero(t, began)
		synctest.Sleep(time.Minute)
		require.Less(t, count.sent.Load()-began, int64(size*3000), "some lookups at most")
	})
}

func TestNetworksThatShareAHostDoNotMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		shared := c.host(0)
		c.discover(shared, "red")
		c.discover(shared, "blue")
		var red, blue []*node
		for i := 1; i <= 6; i++ {
			h := c.host(i)
			if i%2 == 0 {
				red = append(red, c.discover(h, "red"))
			} else {
				blue = append(blue, c.discover(h, "blue"))
			}
			require.NoError(t, h.Connect(context.Background(), peer.AddrInfo{ID: shared.ID(), Addrs: shared.Addrs()}))
		}
		within(t, 15*time.Second, "each network is complete", func() bool { return connected(red, 2) && connected(blue, 2) })
		time.Sleep(10 * time.Minute) // further lookups and routing table refreshes
		for _, r := range red {
			require.Zero(t, r.degree(blue))
			for _, b := range blue {
				require.Empty(t, r.Peerstore().Addrs(b.ID()), "not even heard of")
			}
		}
	})
}

func TestNodesWaitForAPeerAndJoinWhenItComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1)
		time.Sleep(time.Hour)
		alone := c.nodes[0].found.Counters()
		require.Zero(t, alone.Advertisements+alone.AdvertiseFailures+alone.Lookups, "nobody to ask")
		c.start(1)
		within(t, firstAdvertise+2*time.Second, "both advertise", func() bool {
			return c.nodes[0].found.Counters().Advertisements > 0 && c.nodes[1].found.Counters().Advertisements > 0
		})
	})
}

// raced reports whether the race detector is enabled, which makes tests about ten times slower.
func raced() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestNodesReconnectAfterAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := 50
		if raced() || testing.Short() {
			nodes = 8
		}
		c.start(nodes)
		within(t, 15*time.Second, "one component", func() bool { return connected(c.nodes, 4) })

		half := func(ip net.IP) int { return int(ip.To4()[3]) % 2 }
		c.split.Store(&half)
		var even, odd []*node
		for i, n := range c.nodes {
			if i%2 == 0 {
				even = append(even, n)
			} else {
				odd = append(odd, n)
			}
		}
		apart := func() bool {
			for _, n := range even {
				if n.degree(odd) > 0 {
					return false
				}
			}
			return true
		}
		within(t, 2*time.Minute, "two components", apart)
		time.Sleep(time.Hour) // longer than a peer store keeps the addresses of lost peers
		require.True(t, apart())
		require.True(t, connected(even, 3) && connected(odd, 3))

		c.split.Store(nil)
		within(t, time.Minute, "one component again", func() bool { return connected(c.nodes, 4) })
	})
}

func TestPeersFindEachOtherAgainHoweverLongTheyWereApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(2)
		within(t, 15*time.Second, "a connection", func() bool { return connected(c.nodes, 1) })
		alone := func(ip net.IP) int { return int(ip.To4()[3]) }
		c.split.Store(&alone)
		time.Sleep(forgetAfter + time.Hour)
		require.False(t, connected(c.nodes, 1))
		c.split.Store(nil)
		within(t, time.Minute, "a connection again", func() bool { return connected(c.nodes, 1) })
	})
}

func TestAddedPeersAreDialledWithoutTheDHT(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.discover(c.host(0), "test"), c.discover(c.host(1), "test")
		a.found.Add(peer.AddrInfo{ID: a.ID(), Addrs: a.Addrs()}) // the node's own ID is ignored
		a.found.Add(peer.AddrInfo{ID: b.ID(), Addrs: b.Addrs()})
		within(t, 3*time.Second, "the dial succeeded", func() bool { return a.found.Counters().DialsOK == 1 })
		require.Equal(t, 1, a.degree([]*node{b}))
		got := a.found.Counters()
		require.Equal(t, uint64(1), got.Found)
		require.Equal(t, 1, got.Candidates)
	})
}

func TestOneNodeDialsAtOnceAndTheOtherLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first, second := c.discover(c.host(0), "test"), c.discover(c.host(1), "test")
		if !dialsFirst(first.ID(), second.ID()) {
			first, second = second, first
		}
		// Both find each other in the same moment: one connection, made by the first.
		first.found.Add(peer.AddrInfo{ID: second.ID(), Addrs: second.Addrs()})
		second.found.Add(peer.AddrInfo{ID: first.ID(), Addrs: first.Addrs()})
		synctest.Sleep(5 * time.Second)
		require.Equal(t, uint64(1), first.found.Counters().DialsOK)
		require.Zero(t, second.found.Counters().DialsOK)
		require.Len(t, second.Network().ConnsToPeer(first.ID()), 1)

		// The first knows nothing: the second dials after one to two seconds.
		other := c.discover(c.host(2), "test")
		d, o := other, first
		if dialsFirst(d.ID(), o.ID()) {
			d, o = o, d
		}
		d.found.Add(peer.AddrInfo{ID: o.ID(), Addrs: o.Addrs()})
		synctest.Sleep(900 * time.Millisecond)
		require.Zero(t, d.degree([]*node{o}))
		within(t, 1500*time.Millisecond, "the second dials too", func() bool { return d.degree([]*node{o}) == 1 })
	})
}

// A laptop joins through a relay, and moves to another network a second later. Its advertised addresses stay the same. Its only
// neighbour would declare it dead during a backoff.
func TestLastNeighbourIsRedialledWithoutBackoffAfterOneShortConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(2)
		time.Sleep(time.Second)
		require.NoError(t, c.nodes[1].Network().ClosePeer(c.nodes[0].ID()))
		within(t, yield, "the nodes reconnected", func() bool { return connected(c.nodes, 1) })
	})
}
