package node

// This file holds the simulated network of TestWorldwideSpreading, and starts the systems that it compares.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/globe"
)

// worldNetwork is a QUIC network between machines on a globe. Machine 0 is the bootstrap peer and the relay.
type worldNetwork struct {
	*globe.Globe
	t       *testing.T
	options worldOptions
	net     *quicnet.Network
	nodes   []*running                             // by machine; nil for gossipsub
	peers   []peer.AddrInfo                        // by machine
	publish []func(key string, value []byte) error // by machine

	subscribers int // machines beyond those of the options

	mu       sync.Mutex
	rng      *rand.Rand
	loss     float64
	silent   map[int]bool
	lastDue  map[[2]int]time.Time // by sender and receiver
	bytes    map[int]int          // by running sender, with IP and UDP headers
	arrivals map[string]map[int]time.Time
}

func newWorldNetwork(t *testing.T, o worldOptions) *worldNetwork {
	w := &worldNetwork{
		Globe: globe.New(o.seed, o.sites), t: t, options: o, rng: rand.New(rand.NewPCG(o.seed, 1)),
		silent: map[int]bool{}, bytes: map[int]int{}, lastDue: map[[2]int]time.Time{}, arrivals: map[string]map[int]time.Time{},
	}
	w.net = quicnet.New(t, w.transit)
	return w
}

// ip returns the address of a machine. The profile local needs loopback addresses, and the others need public ones.
func (w *worldNetwork) ip(machine int) string {
	first := 127
	if w.options.profile != ProfileLocal {
		first = 11
	}
	return fmt.Sprintf("%d.%d.%d.1", first, machine%256, machine/256)
}

func machineAt(ip net.IP) int { return int(ip.To4()[1]) + 256*int(ip.To4()[2]) }

// hasOnlyRelay reports whether a machine can exchange packets with machine 0 alone.
func (w *worldNetwork) hasOnlyRelay(machine int) bool {
	return machine < w.options.nodes && machine >= w.options.nodes-w.options.relayed
}

func (w *worldNetwork) needsRelay(a, b int) bool {
	return a != 0 && b != 0 && (w.hasOnlyRelay(a) || w.hasOnlyRelay(b))
}

// direct returns the delay of the path that one connection between two machines takes.
func (w *worldNetwork) direct(a, b int) time.Duration {
	if w.needsRelay(a, b) {
		return w.OneWay(a, 0) + w.OneWay(0, b)
	}
	return w.OneWay(a, b)
}

// transit counts a packet and returns its delay. Jitter does not reorder packets, since it stands for queues.
func (w *worldNetwork) transit(p *simnet.Packet) time.Duration {
	const headers = 28
	sender, receiver := quicnet.Ends(p)
	from, to := machineAt(sender), machineAt(receiver)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.silent[from] {
		return quicnet.Lost
	}
	w.bytes[from] += headers + reflect.ValueOf(p).Elem().FieldByName("buf").Len() // simnet exports no length
	if w.silent[to] || w.needsRelay(from, to) || w.rng.Float64() < w.loss {
		return quicnet.Lost
	}
	now, path := time.Now(), [2]int{from, to}
	queued := time.Duration(w.rng.ExpFloat64() * float64(w.options.jitter))
	if due := now.Add(w.OneWay(from, to) + queued); due.After(w.lastDue[path]) {
		w.lastDue[path] = due
	}
	return w.lastDue[path].Sub(now)
}

// takeBytesByMachine returns the bytes that were sent since it or takeBytes was last called.
func (w *worldNetwork) takeBytesByMachine() (bytes map[int]int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	bytes, w.bytes = w.bytes, map[int]int{}
	return bytes
}

func (w *worldNetwork) takeBytes() (sum int) {
	for _, bytes := range w.takeBytesByMachine() {
		sum += bytes
	}
	return sum
}

// arrived records that a machine has a change.
func (w *worldNetwork) arrived(key string, machine int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.arrivals[key] == nil {
		w.arrivals[key] = map[int]time.Time{}
	}
	if _, known := w.arrivals[key][machine]; !known {
		w.arrivals[key][machine] = time.Now()
	}
}

// startInterval is the time between the starts of two machines.
const startInterval = 200 * time.Millisecond

// withoutAutoNAT turns off the reachability checks, whose dials would use the real network.
func withoutAutoNAT(c *libp2p.Config) error {
	c.EnableAutoNATv2, c.EnableService = false, false
	return nil
}

// startNodes does not wait for one node to be ready before it starts the next, which would take minutes in a large network.
func (w *worldNetwork) startNodes() {
	w.nodes = make([]*running, w.options.nodes)
	w.peers = make([]peer.AddrInfo, w.options.nodes)
	w.publish = make([]func(key string, value []byte) error, w.options.nodes)
	w.startMachine(0, nil)
	var starting sync.WaitGroup
	for machine := 1; machine < w.options.nodes; machine++ {
		time.Sleep(startInterval)
		starting.Go(func() { w.startMachine(machine, w.bootstrap()) })
	}
	starting.Wait()
}

func (w *worldNetwork) bootstrap() []string {
	return []string{quicAt(w.ip(0)) + "/p2p/" + w.nodes[0].Info().ID.String()}
}

// startNode starts a node, also on a machine beyond those of the options.
func (w *worldNetwork) startNode(machine int, bootstrap []string) *running {
	cfg := DefaultConfig(w.options.profile)
	cfg.Node.Name, cfg.API.Listen = fmt.Sprint("n", machine), "off"
	cfg.Network.MDNS, cfg.Network.UPnP = false, false // they would use the real network
	cfg.Network.Listen, cfg.Network.Bootstrap = []string{quicAt(w.ip(machine))}, bootstrap
	if cfg.Network.Open = w.options.profile == ProfileWAN; !cfg.Network.Open {
		cfg.Network.Secret = passphrase
	}
	cfg.Network.RelayService = machine == 0 && w.options.relayed > 0
	if w.hasOnlyRelay(machine) {
		cfg.Network.Relay = RelayOnly
	} else if w.options.profile != ProfileLocal {
		cfg.Network.Announce = cfg.Network.Listen
	}
	transport := libp2p.ChainOptions(w.net.Transport(w.options.bitsPerSecond), withoutAutoNAT)
	return startWith(w.t, cfg, Options{transport: &transport})
}

// startMachine starts a node that publishes and watches the changes of the loads.
func (w *worldNetwork) startMachine(machine int, bootstrap []string) {
	n := w.startNode(machine, bootstrap)
	w.nodes[machine], w.peers[machine] = n, peer.AddrInfo{ID: n.Info().ID, Addrs: n.Info().Listen}
	topic := n.topic(w.t)
	go func() {
		for event := range topic.Watch(w.t.Context(), "") {
			w.arrived(event.New.Key, machine)
		}
	}()
	w.publish[machine] = func(key string, value []byte) error {
		_, err := topic.Set(w.t.Context(), key, value, replica.WriteOptions{})
		return err
	}
}

// startGossipsub starts plain gossipsub peers with flood publishing, which is their fastest setting. They get random neighbours, and
// subscribe only when all are connected, so that their meshes do not favour the peers that answer first.
func (w *worldNetwork) startGossipsub() {
	const dials = 6
	ctx, rng := w.t.Context(), rand.New(rand.NewPCG(w.options.seed, 2))
	var hosts []host.Host
	var routers []*pubsub.PubSub
	for machine := range w.options.nodes {
		h := w.net.Host(w.ip(machine), w.options.bitsPerSecond)
		w.t.Cleanup(func() { assert.NoError(w.t, h.Close()) })
		router, err := pubsub.NewGossipSub(ctx, h, pubsub.WithFloodPublish(true), pubsub.WithValidateQueueSize(1024))
		require.NoError(w.t, err)
		hosts, routers = append(hosts, h), append(routers, router)
		w.peers = append(w.peers, *host.InfoFromHost(h))
	}
	for machine, h := range hosts {
		dialled := 0
		for _, other := range rng.Perm(len(hosts)) {
			if other != machine && !w.needsRelay(machine, other) && dialled < dials {
				dialled++
				require.NoError(w.t, h.Connect(ctx, w.peers[other]))
			}
		}
	}
	for machine, router := range routers {
		topic := w.join(router, machine, worldTopic)
		w.publish = append(w.publish, func(key string, value []byte) error { return topic.Publish(ctx, append([]byte(key), value...)) })
		time.Sleep(startInterval)
	}
}

// join subscribes to a topic, and records the changes that arrive on it.
func (w *worldNetwork) join(router *pubsub.PubSub, machine int, name string, options ...pubsub.TopicOpt) *pubsub.Topic {
	topic, err := router.Join(name, options...)
	require.NoError(w.t, err)
	subscription, err := topic.Subscribe(pubsub.WithBufferSize(1024))
	require.NoError(w.t, err)
	go w.readMessages(w.t.Context(), subscription, machine)
	return topic
}

func (w *worldNetwork) readMessages(ctx context.Context, subscription *pubsub.Subscription, machine int) {
	for {
		message, err := subscription.Next(ctx)
		if err != nil {
			return
		}
		for _, key := range worldKeys.FindAll(message.Data, -1) {
			w.arrived(string(key), machine)
		}
	}
}

// worldTopic is the topic of the plain gossipsub peers.
const worldTopic = "world"

// worldKeys finds the keys in a message of either system.
var worldKeys = regexp.MustCompile(`world/\d{6}`)

// worldKey returns the key of a change.
func worldKey(change int) string { return fmt.Sprintf("world/%06d", change) }
