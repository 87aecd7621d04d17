// Package layertest only supports tests. It runs real replicas on a simulated network, for tests of layers in a
// testing/synctest bubble.
package layertest

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

// Latency is the one-way delay of every packet.
const Latency = 10 * time.Millisecond

const networkName = "test"

// Cluster is a network of replicas. It ends with its test.
type Cluster struct {
	Nodes []*Node

	t     *testing.T
	net   *quicnet.Network
	hosts int
	apart atomic.Pointer[map[string]bool] // IP addresses on the far side of a partition
	loss  atomic.Int64                    // percent
}

// Node is one identity with its store. Its Replica and Main are replaced at every start.
type Node struct {
	*replica.Replica
	Main *replica.Topic
	ID   peer.ID
	Key  crypto.PrivKey
	// Context ends when the node is stopped.
	Context func() context.Context

	c         *Cluster
	configure []func(*replica.Config)
	dir       string
	ip        string
	stop      func() // nil while the node is down
}

// New starts a cluster of n connected nodes.
func New(t *testing.T, n int, configure ...func(*replica.Config)) *Cluster {
	c := &Cluster{t: t}
	c.apart.Store(&map[string]bool{})
	var mu sync.Mutex
	dice := mathrand.New(mathrand.NewPCG(1, 2))
	c.net = quicnet.New(t, func(p *simnet.Packet) time.Duration {
		mu.Lock()
		lost := dice.Int64N(100) < c.loss.Load()
		mu.Unlock()
		from, to := quicnet.Ends(p)
		if apart := *c.apart.Load(); lost || apart[from.String()] != apart[to.String()] {
			return quicnet.Lost
		}
		return Latency
	})
	for range n {
		c.Add(configure...)
	}
	return c
}

// Add starts a node with a new identity and connects it to all that run.
func (c *Cluster) Add(configure ...func(*replica.Config)) *Node {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	require.NoError(c.t, err)
	return c.AddWithKey(key, configure...)
}

// AddWithKey is like Add with a given identity, such as that of an authority.
func (c *Cluster) AddWithKey(key crypto.PrivKey, configure ...func(*replica.Config)) *Node {
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(c.t, err)
	n := &Node{ID: id, Key: key, c: c, configure: configure, dir: c.t.TempDir()}
	c.Nodes = append(c.Nodes, n)
	c.t.Cleanup(n.Stop)
	n.start()
	return n
}

// Follow starts a follower that is connected to n. The result is only good as an argument of Partition.
func (c *Cluster) Follow(n *Node) *Node {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	require.NoError(c.t, err)
	beside, ctx := &Node{Key: key, c: c}, c.t.Context()
	h := beside.newHost()
	c.t.Cleanup(func() { h.Close() })
	ps, err := pubsub.NewGossipSub(ctx, h)
	require.NoError(c.t, err)
	follower, err := replica.Subscribe(h, ps, config())
	require.NoError(c.t, err)
	go follower.Run(ctx)
	require.NoError(c.t, h.Connect(ctx, peer.AddrInfo{ID: n.ID, Addrs: n.Host().Addrs()}))
	require.NoError(c.t, follower.AwaitSync(ctx))
	return beside
}

// config returns the settings that all nodes of a cluster begin with.
func config() replica.Config {
	cfg := replica.DefaultConfig(networkName)
	cfg.Secret = gate.Secret{}.Encode()
	return cfg
}

// newHost returns a host at a new address.
func (n *Node) newHost() host.Host {
	c := n.c
	n.ip = fmt.Sprintf("1.0.%d.%d", c.hosts/250, c.hosts%250+1)
	c.hosts++
	return c.net.Host(n.ip, 0, libp2p.Identity(n.Key))
}

func (n *Node) start() {
	t, h := n.c.t, n.newHost()
	var err error
	cfg := config()
	cfg.FirstSync = 0
	cfg.Store, _, err = store.Open(filepath.Join(n.dir, "state.db"), time.Now())
	require.NoError(t, err)
	for _, configure := range n.configure {
		configure(&cfg)
	}
	ctx, cancel := context.WithCancel(context.Background())
	guarded := cfg.Gate.Guard(h)
	ps, err := pubsub.NewGossipSub(ctx, guarded)
	require.NoError(t, err)
	r, err := replica.New(guarded, ps, cfg)
	require.NoError(t, err)
	n.Replica, n.Context = r, func() context.Context { return ctx }
	n.Main, err = r.Topic("")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	n.stop = func() {
		cancel()
		h.Close()
		require.NoError(t, <-done)
		require.NoError(t, cfg.Store.Close())
	}
	<-r.Ready()
	n.connect()
}

// connect dials all running nodes on this node's side of the partition.
func (n *Node) connect() {
	apart := *n.c.apart.Load()
	for _, other := range n.c.Nodes {
		if other == n || other.stop == nil || apart[n.ip] != apart[other.ip] {
			continue
		}
		n.Host().Peerstore().SetAddrs(other.ID, other.Host().Addrs(), peerstore.PermanentAddrTTL)
		other.Host().Peerstore().SetAddrs(n.ID, n.Host().Addrs(), peerstore.PermanentAddrTTL)
		ctx := network.WithForceDirectDial(n.Context(), "test")
		_ = n.Host().Connect(ctx, peer.AddrInfo{ID: other.ID}) // a gate may refuse it
	}
}

// Stop ends the node's process without a goodbye, so that its peers find it dead. Call Leave first for an orderly stop.
func (n *Node) Stop() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

// Restart stops the node if it runs, and starts it again a second later. With wiped it starts on an empty store.
func (n *Node) Restart(wiped bool) {
	n.Stop()
	if wiped {
		n.dir = n.c.t.TempDir()
	}
	time.Sleep(time.Second) // generations of the same second are ordered by chance
	n.start()
}

// Partition drops all packets between the given nodes and the others. A node that starts later is among the others.
func (c *Cluster) Partition(nodes ...*Node) {
	apart := map[string]bool{}
	for _, n := range nodes {
		apart[n.ip] = true
	}
	c.apart.Store(&apart)
}

// Lose drops the given percentage of all packets from now on.
func (c *Cluster) Lose(percent int) { c.loss.Store(int64(percent)) }

// Heal ends the partition and restores the connections.
func (c *Cluster) Heal() {
	c.Partition()
	for _, n := range c.Nodes {
		if n.stop != nil {
			n.connect()
		}
	}
}

// Within waits in virtual time until cond holds, and fails the test if that takes longer than limit.
func Within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(Latency) {
		if time.Since(start) > limit {
			t.Fatalf("not within %s: %s", limit, what)
		}
	}
}
