// Package grouptest only supports tests. It runs groups on real replicas and a simulated network, in a testing/synctest
// bubble.
package grouptest

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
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

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const (
	// Latency is the one-way delay of every packet.
	Latency = 5 * time.Millisecond
)

// Runner is what a node runs on its replica. If it has a method StepDown(context.Context), an orderly stop calls that first.
type Runner interface{ Run(context.Context) error }

// Cluster is a network of nodes. It ends with its test. Its methods, and those that start and stop nodes, are for one goroutine.
type Cluster[T Runner] struct {
	Nodes []*Node[T]

	t     *testing.T
	net   *quicnet.Network
	build func(*Node[T], group.Config) T

	mu    sync.Mutex
	hosts map[string]*Node[T] // by IP address; nil after the process has ended
}

// Node is one identity with its data directory.
type Node[T Runner] struct {
	ID     peer.ID
	Name   string    // n1, n2, ...
	Voters []peer.ID // its configured list, read at each start
	Dir    string

	BitsPerSecond int // of its link in each direction, read at each start; 0 means 1 Gbit/s

	c   *Cluster[T]
	key crypto.PrivKey

	// These are guarded by c.mu.
	process *process[T] // the latest
	up      bool
	apart   bool
	cut     []*Node[T] // the nodes that it cannot reach
	resume  time.Time  // the end of its pause
}

type process[T Runner] struct {
	app     T
	replica *replica.Replica
	host    host.Host
	ip      string
	context func() context.Context
	stop    func()
}

// New starts connected nodes, of which the first ones are the configured voters. build is called at every start of a node.
func New[T Runner](t *testing.T, nodes, voters int, build func(*Node[T], group.Config) T) *Cluster[T] {
	c := Prepare(t, nodes, voters, build)
	for _, n := range c.Nodes {
		n.Start()
	}
	return c
}

// Prepare is like New, but starts no node.
func Prepare[T Runner](t *testing.T, nodes, voters int, build func(*Node[T], group.Config) T) *Cluster[T] {
	c := &Cluster[T]{t: t, build: build, hosts: map[string]*Node[T]{}}
	c.net = quicnet.New(t, c.latency)
	var list []peer.ID
	for i := range nodes {
		if n := c.newNode(); i < voters {
			list = append(list, n.ID)
		}
	}
	for _, n := range c.Nodes {
		n.Voters = list
	}
	return c
}

func (c *Cluster[T]) newNode() *Node[T] {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	require.NoError(c.t, err)
	n := &Node[T]{c: c, key: key, Name: fmt.Sprint("n", len(c.Nodes)+1), Dir: c.t.TempDir()}
	n.ID, err = peer.IDFromPrivateKey(key)
	require.NoError(c.t, err)
	c.Nodes = append(c.Nodes, n)
	c.t.Cleanup(n.Kill)
	return n
}

// Add starts a node that lists the first node's voters and itself, so that it can be made a voter.
func (c *Cluster[T]) Add() *Node[T] {
	n := c.newNode()
	n.Voters = append(slices.Clone(c.Nodes[0].Voters), n.ID)
	n.Start()
	return n
}

func (c *Cluster[T]) latency(p *simnet.Packet) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	fromIP, toIP := quicnet.Ends(p)
	from, to := c.hosts[fromIP.String()], c.hosts[toIP.String()]
	if from == nil || to == nil || !from.reaches(to) {
		return quicnet.Lost
	}
	return Latency + max(0, time.Until(from.resume), time.Until(to.resume))
}

func (n *Node[T]) latest() *process[T] {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.process
}

// App returns what the node's latest process runs.
func (n *Node[T]) App() T { return n.latest().app }

// Replica returns the replica of the node's latest process.
func (n *Node[T]) Replica() *replica.Replica { return n.latest().replica }

// Context returns a context that ends with the node's latest process.
func (n *Node[T]) Context() context.Context { return n.latest().context() }

// Up reports whether the node runs.
func (n *Node[T]) Up() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.up
}

// Start starts the node if it is down, at a new address, and connects it to the others.
func (n *Node[T]) Start() {
	if n.Up() {
		return
	}
	c, t, p := n.c, n.c.t, &process[T]{}
	if n.latest() != nil {
		time.Sleep(time.Second) // generations of the same second are ordered by chance
	}
	c.mu.Lock()
	p.ip = fmt.Sprintf("1.0.%d.%d", len(c.hosts)/250, len(c.hosts)%250+1)
	c.hosts[p.ip] = n
	c.mu.Unlock()
	p.host = c.net.Host(p.ip, cmp.Or(n.BitsPerSecond, 1e9), libp2p.Identity(n.key))
	var err error
	cfg := replica.DefaultConfig("test")
	cfg.Open = true
	cfg.FirstSync, cfg.Description.Name = 0, n.Name
	cfg.Store, _, err = store.Open(filepath.Join(n.Dir, "state.db"), time.Now())
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ps, err := pubsub.NewGossipSub(ctx, p.host)
	require.NoError(t, err)
	p.replica, err = replica.New(p.host, ps, cfg)
	require.NoError(t, err)
	done := make(chan error, 2)
	p.context = func() context.Context { return ctx }
	p.stop = func() {
		cancel()
		p.host.Close()
		require.NoError(t, <-done)
		require.NoError(t, <-done)
		require.NoError(t, cfg.Store.Close())
	}
	c.mu.Lock()
	if n.process != nil { // App keeps returning the previous one until build has returned
		p.app = n.process.app
	}
	n.process, n.resume = p, time.Time{}
	c.mu.Unlock()
	built := *p
	built.app = c.build(n, group.Config{Voters: n.Voters, AnyClient: true, Dir: n.Dir, ElectionTimeout: time.Second, BeforeStep: func() { n.stall(ctx) }})
	c.mu.Lock()
	n.process, n.up = &built, true
	c.mu.Unlock()
	go func() { done <- p.replica.Run(ctx) }()
	go func() { done <- built.app.Run(ctx) }()
	<-p.replica.Ready()
	n.connect()
}

// connect dials the running nodes on this side of the partition. It first closes connections to their earlier processes, as the
// operating system would have for TCP.
func (n *Node[T]) connect() {
	var dials sync.WaitGroup
	defer dials.Wait()
	for _, other := range n.c.Nodes {
		if other == n || !other.Up() || !n.reaches(other) {
			continue
		}
		a, b := n.latest(), other.latest()
		for _, pair := range [][2]*process[T]{{a, b}, {b, a}} {
			local, remote := pair[0].host, pair[1].host
			local.Peerstore().ClearAddrs(remote.ID())
			local.Peerstore().SetAddrs(remote.ID(), remote.Addrs(), peerstore.PermanentAddrTTL)
			for _, conn := range local.Network().ConnsToPeer(remote.ID()) {
				if !conn.RemoteMultiaddr().Equal(remote.Addrs()[0]) {
					conn.Close()
				}
			}
		}
		dials.Go(func() {
			_ = a.host.Connect(network.WithForceDirectDial(a.context(), "test"), peer.AddrInfo{ID: other.ID})
		})
	}
}

// Kill ends the node's process. Its peers get no further packet from it.
func (n *Node[T]) Kill() {
	if !n.Up() {
		return
	}
	p := n.latest()
	n.c.mu.Lock()
	n.up, n.c.hosts[p.ip] = false, nil
	n.c.mu.Unlock()
	p.stop()
}

// Stop ends the node's process in order: it steps down and leaves the network.
func (n *Node[T]) Stop() {
	if !n.Up() {
		return
	}
	if app, ok := any(n.App()).(interface{ StepDown(context.Context) }); ok {
		app.StepDown(n.Context())
	}
	_ = n.Replica().Leave(n.Context()) // it may be cut off
	n.Kill()
}

// Wipe kills the node if it runs, and gives it an empty data directory.
func (n *Node[T]) Wipe() {
	n.Kill()
	n.Dir = n.c.t.TempDir()
}

// Snapshot copies the node's data directory. The returned function kills the node and gives it that copy.
func (n *Node[T]) Snapshot() (restore func()) {
	dir := n.c.t.TempDir()
	synctest.Wait() // no write is in progress
	require.NoError(n.c.t, os.CopyFS(dir, os.DirFS(n.Dir)))
	return func() {
		n.Kill()
		n.Dir = dir
	}
}

// Pause freezes the node's voter, and holds the packets from and to the node, for d from now. It does not block.
func (n *Node[T]) Pause(d time.Duration) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.resume = time.Now().Add(d)
}

func (n *Node[T]) stall(ctx context.Context) {
	n.c.mu.Lock()
	left := time.Until(n.resume)
	n.c.mu.Unlock()
	if left > 0 {
		select {
		case <-time.After(left):
		case <-ctx.Done():
		}
	}
}

// Partition drops all packets between the given nodes and the others. A node stays on its side when it restarts.
func (c *Cluster[T]) Partition(nodes ...*Node[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.Nodes {
		n.apart = slices.Contains(nodes, n)
	}
}

// Cut drops all packets between two nodes for the rest of the test.
func (c *Cluster[T]) Cut(a, b *Node[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.cut, b.cut = append(a.cut, b), append(b.cut, a)
}

func (n *Node[T]) reaches(other *Node[T]) bool {
	return n.apart == other.apart && !slices.Contains(n.cut, other)
}

// Heal ends the partition and restores the connections.
func (c *Cluster[T]) Heal() {
	c.Partition()
	for _, n := range c.Nodes {
		if n.Up() {
			n.connect()
		}
	}
}

// Within waits in virtual time until cond holds, and fails the test if that takes longer than limit.
func Within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(2 * Latency) {
		if time.Since(start) > limit {
			t.Fatalf("not within %s: %s", limit, what)
		}
	}
}
