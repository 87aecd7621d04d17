package replica

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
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
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// cluster is a set of replicas on a simulated network, in virtual time.
type cluster struct {
	bitsPerSecond int // of the links of later hosts; 0 means 100 Mbit/s

	timeLimits bool // see Config.TimeLimits

	t       *testing.T
	net     *quicnet.Network
	latency time.Duration                           // of a packet from one node to another; set before the first node starts
	blocked atomic.Pointer[func(from, to int) bool] // whether packets between the hosts with these indexes are lost
	cut     sync.Map                                // IP addresses whose packets are lost both ways
	frozen  sync.Map                                // IP address -> until when nothing from or to it gets on
	bytes   atomic.Uint64                           // of all packets, with their IP and UDP headers

	lastPacket atomic.Int64 // when the newest packet that is not lost was sent, in Unix nanoseconds
	hosts      int
	nodes      []*node
}

// node is a replica on a host of its own.
type node struct {
	*Replica
	t      *testing.T
	host   host.Host
	key    crypto.PrivKey
	pubsub *pubsub.PubSub
	faults *faultyStore // nil without a store
	index  int
	done   chan error
	stop   context.CancelFunc
	lose   func() // drops all further packets from and to the host
}

type nodeOption func(*nodeSetup)

type nodeSetup struct {
	ownFault *error // of its store, from the start
	key      crypto.PrivKey
	cfg      Config
	options  []pubsub.Option
	host     []libp2p.Option
	on       *node
	follows  bool

	noPubsubHost bool
	noNews       bool
}

func withKey(key crypto.PrivKey) nodeOption { return func(s *nodeSetup) { s.key = key } }

func withStore(st *store.Store) nodeOption {
	return func(s *nodeSetup) { s.cfg.Store = st }
}

func withConfig(change func(*Config)) nodeOption { return func(s *nodeSetup) { change(&s.cfg) } }

func withNetwork(name string) nodeOption { return func(s *nodeSetup) { s.cfg.Network = name } }

func withFirstSync(d time.Duration) nodeOption {
	return func(s *nodeSetup) { s.cfg.FirstSync = d }
}

// asFollower starts a Follower. The node's Replica is then the one inside that Follower.
func asFollower() nodeOption { return func(s *nodeSetup) { s.follows = true } }

// onHostOf gives the node the host and pubsub of another.
func onHostOf(n *node) nodeOption { return func(s *nodeSetup) { s.on = n } }

// withoutRumors gives the node a pubsub that ignores all peers, so that it receives state only by anti-entropy.
func withoutRumors() nodeOption {
	return func(s *nodeSetup) {
		s.options = append(s.options, pubsub.WithPeerFilter(func(peer.ID, string) bool { return false }))
		s.noNews = true
	}
}

// withoutNews makes the node serve only the push stream of release 0.9, so that it gets the changes on members through gossipsub.
func withoutNews() nodeOption { return func(s *nodeSetup) { s.noNews = true } }

type hostWithoutNews struct{ host.Host }

func (h hostWithoutNews) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	if !isNewsProtocol(id) {
		h.Host.SetStreamHandler(id, handler)
	}
}

func (h hostWithoutNews) Peerstore() peerstore.Peerstore {
	return peerstoreWithoutNews{h.Host.Peerstore()}
}

type peerstoreWithoutNews struct{ peerstore.Peerstore }

func (ps peerstoreWithoutNews) FirstSupportedProtocol(p peer.ID, ids ...protocol.ID) (protocol.ID, error) {
	return ps.Peerstore.FirstSupportedProtocol(p, slices.DeleteFunc(slices.Clone(ids), isNewsProtocol)...)
}

func isNewsProtocol(id protocol.ID) bool { return strings.HasSuffix(string(id), "/push/5.0.0") }

// forgetfulPubsub shortens pubsub's cache of seen messages from two minutes to a few seconds.
func forgetfulPubsub() nodeOption {
	return func(s *nodeSetup) { s.options = append(s.options, pubsub.WithSeenMessagesTTL(2*time.Second)) }
}

func newCluster(t *testing.T) *cluster {
	testseed.SetGlobal(t) // replicas take their generators, salts and beat chains from crypto/rand
	c := &cluster{t: t, latency: 10 * time.Millisecond}
	c.net = quicnet.New(t, func(p *simnet.Packet) time.Duration {
		from, to := quicnet.Ends(p)
		c.bytes.Add(uint64(reflect.ValueOf(p).Elem().FieldByName("buf").Len()) + 28) // a Packet does not export its size
		blocked := c.blocked.Load()
		if c.isCut(from) || c.isCut(to) || blocked != nil && (*blocked)(indexAt(from), indexAt(to)) {
			return quicnet.Lost
		}
		c.lastPacket.Store(time.Now().UnixNano())
		return c.latency + max(c.thaw(from), c.thaw(to))
	})
	return c
}

func (c *cluster) isCut(ip net.IP) bool {
	_, cut := c.cut.Load(ip.String())
	return cut
}

// thaw returns how much longer the host at ip stays frozen.
func (c *cluster) thaw(ip net.IP) time.Duration {
	until, frozen := c.frozen.Load(ip.String())
	if !frozen {
		return 0
	}
	return max(0, time.Until(until.(time.Time)))
}

// freeze pauses the node for d, as SIGSTOP does. Packets sent to it are delayed.
func (c *cluster) freeze(n *node, d time.Duration) {
	ip := fmt.Sprintf("1.0.%d.%d", n.index/250, n.index%250+1)
	c.frozen.Store(ip, time.Now().Add(d))
	go n.do(context.Background(), func(*loop) { time.Sleep(d) })
}

// newHost creates a host at the network's next address. Calling lose drops all its further packets.
func (c *cluster) newHost(key crypto.PrivKey, options ...libp2p.Option) (h host.Host, lose func()) {
	c.t.Helper()
	ip := fmt.Sprintf("1.0.%d.%d", c.hosts/250, c.hosts%250+1)
	c.hosts++
	h = c.net.Host(ip, c.bitsPerSecond, libp2p.ChainOptions(options...), libp2p.Identity(key))
	return h, func() { c.cut.Store(ip, true) }
}

// start adds a running node.
func (c *cluster) start(options ...nodeOption) *node {
	c.t.Helper()
	setup := nodeSetup{cfg: DefaultConfig("test")}
	setup.cfg.FirstSync, setup.cfg.TimeLimits = 500*time.Millisecond, c.timeLimits
	setup.cfg.OwnsHost, setup.cfg.LargeState = true, false // most tests reach the lower quota
	setup.cfg.Open = true                                  // most tests have peers that speak only some of the protocols
	if len(c.nodes) == 0 {
		setup.cfg.FirstSync = 0
	}
	for _, o := range options {
		o(&setup)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := &node{t: c.t, index: c.hosts, done: make(chan error, 1)}
	if on := setup.on; on != nil {
		n.host, n.key, n.pubsub, n.index, n.lose = on.host, on.key, on.pubsub, on.index, on.lose
		n.stop = cancel
	} else {
		if n.key = setup.key; n.key == nil {
			n.key = newKey(c.t)
		}
		n.host, n.lose = c.newHost(n.key, setup.host...)
		if setup.noNews {
			n.host = hostWithoutNews{n.host}
		}
		n.host = setup.cfg.Gate.Guard(n.host)
		var err error
		forPubsub := n.host
		if setup.cfg.OwnsHost && setup.cfg.Gate != nil && !setup.noPubsubHost {
			forPubsub = PubsubHost(n.host)
		}
		n.pubsub, err = pubsub.NewGossipSub(ctx, forPubsub, setup.options...)
		require.NoError(c.t, err)
		n.stop = func() { cancel(); n.host.Close() }
	}
	if setup.follows {
		f, err := Subscribe(n.host, n.pubsub, setup.cfg)
		require.NoError(c.t, err)
		n.Replica = f.r
	} else {
		var err error
		n.Replica, err = New(n.host, n.pubsub, setup.cfg)
		require.NoError(c.t, err)
	}
	if n.store != nil {
		n.faults = &faultyStore{Store: n.store, self: n.self}
		n.faults.ownFault.Store(setup.ownFault)
		n.store = n.faults
	}
	go func() { n.done <- n.Run(ctx) }()
	c.t.Cleanup(n.kill)
	c.nodes = append(c.nodes, n)
	return n
}

// kill stops the node without announcing that it leaves. Its connections are closed.
func (n *node) kill() {
	if n.done == nil {
		return
	}
	n.stop()
	require.NoError(n.t, <-n.done)
	n.done = nil
}

// crash ends the node as a power cut would: no connection is closed.
func (n *node) crash() {
	n.lose()
	n.kill()
}

func newKey(t *testing.T) crypto.PrivKey {
	t.Helper()
	return testseed.Key(t)
}

// newRand returns the test's next random generator.
func newRand(t *testing.T) *rand.Rand {
	t.Helper()
	var seed [32]byte
	_, err := io.ReadFull(testseed.Reader(t), seed[:])
	require.NoError(t, err)
	return rand.New(rand.NewChaCha8(seed))
}

// seedRapid derives the cases of rapid.Check from the test's seed, unless -rapid.seed is given.
func seedRapid(t *testing.T) {
	t.Helper()
	setting, seed := flag.Lookup("rapid.seed").Value, newRand(t).Uint64()
	if setting.String() == "0" {
		require.NoError(t, setting.Set(fmt.Sprint(seed)))
		t.Cleanup(func() { require.NoError(t, setting.Set("0")) })
	}
}

// openStore opens a store that is closed when the test ends, after the nodes that were started later.
func openStore(t *testing.T, dir string) *store.Store {
	t.Helper()
	st, damaged, err := store.Open(filepath.Join(dir, "state.db"), time.Now())
	require.NoError(t, err)
	require.Nil(t, damaged)
	t.Cleanup(func() { st.Close() })
	return st
}

// connect dials from a to b.
func (c *cluster) connect(a, b *node) {
	c.t.Helper()
	c.dial(a.host, b.host)
}

func (c *cluster) dial(a, b host.Host) {
	c.t.Helper()
	require.NoError(c.t, a.Connect(context.Background(), peer.AddrInfo{ID: b.ID(), Addrs: b.Addrs()}))
}

// partition drops the packets between nodes for which part returns different numbers. nil ends the partition.
func (c *cluster) partition(part func(index int) int) {
	if part == nil {
		c.blocked.Store(nil)
		return
	}
	c.blocked.Store(new(func(from, to int) bool { return part(from) != part(to) }))
}

// indexAt returns the index of the host at ip.
func indexAt(ip net.IP) int {
	ip = ip.To4()
	return int(ip[2])*250 + int(ip[3]) - 1
}

func (n *node) topic(t *testing.T) *Topic {
	t.Helper()
	topic, err := n.Topic("main")
	require.NoError(t, err)
	return topic
}

func (n *node) set(t *testing.T, key, value string) Written {
	t.Helper()
	w, err := n.topic(t).Set(context.Background(), key, []byte(value), WriteOptions{})
	require.NoError(t, err)
	return w
}

// get returns the value of key, or "" if there is none.
func (n *node) get(t *testing.T, key string) string {
	t.Helper()
	v, err := n.topic(t).Get(context.Background(), key, "")
	if err != nil {
		require.ErrorIs(t, err, ErrNotFound)
		return ""
	}
	return string(v.Value)
}

// member returns n's view of another node, or the zero Member if n does not know it.
func (n *node) member(t *testing.T, of *node) Member {
	t.Helper()
	members, err := n.Members(context.Background())
	require.NoError(t, err)
	for _, m := range members {
		if m.ID == of.host.ID() {
			return m
		}
	}
	return Member{}
}

func (n *node) status(t *testing.T, of *node) string {
	t.Helper()
	return n.member(t, of).Status
}

// inLoop runs f where the node's table may be read and written.
func (n *node) inLoop(t *testing.T, f func(*loop)) {
	t.Helper()
	require.NoError(t, n.do(context.Background(), f))
}

// count returns the value of one of the node's counters.
func (n *node) count(name, label string) uint64 {
	for _, c := range n.Counts() {
		if c.Name == name && c.Label == label {
			return c.N
		}
	}
	return 0
}

// digest returns the node's digest of an owner on a topic, or the zero Digest.
func (n *node) digest(t *testing.T, topic string, owner gossipstate.ID) (d gossipstate.Digest) {
	t.Helper()
	n.inLoop(t, func(tb *loop) { d, _, _ = tb.topics[topic].State.Digest(owner) })
	return d
}

// equal reports whether the nodes hold the same state on every topic.
func (c *cluster) equal(nodes ...*node) bool {
	c.t.Helper()
	for _, n := range nodes {
		select {
		case <-n.Ready():
		default:
			return false // it may equal its peers after its first sync, but is about to publish its own state
		}
	}
	for _, name := range []string{"members", "main"} {
		var first Digest
		for i, n := range nodes {
			topic, err := n.Topic(name)
			require.NoError(c.t, err)
			d, err := topic.Digest(context.Background())
			require.NoError(c.t, err)
			d.Disputed = false // this compares the copies; a dispute is local, and may outlast their convergence
			if i == 0 {
				first = d
			} else if d != first {
				return false
			}
		}
	}
	return true
}

// within waits in virtual time until cond holds.
func within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	start := time.Now()
	for !cond() {
		if time.Since(start) > limit {
			t.Fatalf("not within %s: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
