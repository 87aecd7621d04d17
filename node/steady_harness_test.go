package node

// This file measures a steady feed at its receivers, on a simulated network in virtual time.

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const (
	// The kinds of servers, beside plain.
	byNode, byReplica = "node", "replica"
	// memberNode is a kind of receiver, beside readingNode, follower and plain.
	memberNode = "member"

	steadyLatency = 20 * time.Millisecond
	// steadyWarmUp is the time from the first change in which only losses count, and not delays.
	steadyWarmUp = 5 * time.Second
)

// steadyLoad describes the changes of one writer. Each has a key of its own, and they go to the topics in turn.
type steadyLoad struct {
	perSecond, bytes, topics int
}

// steadyFeed is a server with its receivers.
type steadyFeed struct {
	steadyLoad
	t     *testing.T
	net   *quicnet.Network
	hosts int

	server  host.Host
	node    *running // the server, if it is a node
	writers []func(key string, value []byte) error
	// valuesOf returns the values in a gossipsub message of the server.
	valuesOf  func(data []byte) [][]byte
	receivers []*steadyReceiver
}

type steadyReceiver struct {
	mu      sync.Mutex
	arrived map[int]time.Time // by the number of the change

	lost        int
	median, p99 time.Duration
}

func (r *steadyReceiver) note(value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(value) < 8 {
		return
	}
	if number := int(binary.BigEndian.Uint64(value)); r.arrived[number].IsZero() {
		r.arrived[number] = time.Now()
	}
}

func (l steadyLoad) topicNames() (names []string) {
	for i := range l.topics {
		names = append(names, fmt.Sprint("t", i))
	}
	return names
}

// startSteadyFeed starts a server of the given kind.
func startSteadyFeed(t *testing.T, kind string, load steadyLoad) *steadyFeed {
	f := &steadyFeed{steadyLoad: load, t: t, valuesOf: valuesOfUpdate}
	f.net = quicnet.New(t, func(*simnet.Packet) time.Duration { return steadyLatency })
	switch kind {
	case byNode:
		f.node = f.startNode(0, func(*Config) {})
		f.server = f.node.bare
		f.writeTo(f.node.Replica())
	case byReplica:
		f.server = f.newHost(0)
		ps, err := pubsub.NewGossipSub(t.Context(), f.server)
		require.NoError(t, err)
		r, err := replica.New(f.server, ps, f.replicaConfig())
		require.NoError(t, err)
		f.run(r.Run)
		f.writeTo(r)
	case plain:
		f.server, f.valuesOf = f.newHost(0), func(data []byte) [][]byte { return [][]byte{data} }
		for _, topic := range f.joinPlainly(f.server, func([]byte) {}) {
			f.writers = append(f.writers, func(_ string, value []byte) error { return topic.Publish(t.Context(), value) })
		}
	}
	return f
}

func valuesOfUpdate(data []byte) [][]byte {
	u, _ := wire.UnmarshalUpdate(data) // the changes of a malformed one count as lost
	return convert(u.Entries, func(e wire.Entry) []byte { return e.Value })
}

func (f *steadyFeed) nextIP() string {
	f.hosts++
	return fmt.Sprint("127.0.9.", f.hosts)
}

func (f *steadyFeed) newHost(kbits int) host.Host {
	h := f.net.Host(f.nextIP(), kbits*1000)
	f.t.Cleanup(func() { assert.NoError(f.t, h.Close()) })
	return h
}

func (f *steadyFeed) startNode(kbits int, configure func(*Config)) *running {
	cfg := localConfig(f.t, fmt.Sprint("node-", f.hosts))
	cfg.DataDir, cfg.Network.Listen, cfg.Network.Topics = "", []string{quicAt(f.nextIP())}, f.topicNames()
	configure(&cfg)
	return startWith(f.t, cfg, Options{transport: new(f.net.Transport(kbits * 1000))})
}

func (f *steadyFeed) replicaConfig() replica.Config {
	cfg := replica.DefaultConfig("test")
	cfg.FirstSync, cfg.Topics = 0, f.topicNames()
	return cfg
}

// run runs a task until the test ends.
func (f *steadyFeed) run(task func(context.Context) error) {
	done := make(chan error)
	go func() { done <- task(f.t.Context()) }()
	f.t.Cleanup(func() { assert.NoError(f.t, <-done) })
}

func (f *steadyFeed) writeTo(r *replica.Replica) {
	for _, name := range f.topicNames() {
		topic, err := r.Topic(name)
		require.NoError(f.t, err)
		f.writers = append(f.writers, func(key string, value []byte) error {
			_, err := topic.Set(f.t.Context(), key, value, replica.WriteOptions{})
			return err
		})
	}
}

// joinPlainly subscribes a gossipsub with default settings to all topics, and passes it each value.
func (f *steadyFeed) joinPlainly(h host.Host, note func([]byte)) (topics []*pubsub.Topic) {
	ps, err := pubsub.NewGossipSub(f.t.Context(), h, pubsub.WithMessageIdFn(replica.MessageID))
	require.NoError(f.t, err)
	for _, name := range f.topicNames() {
		topic, err := ps.Join(replica.GossipTopic("test", name))
		require.NoError(f.t, err)
		sub, err := topic.Subscribe()
		require.NoError(f.t, err)
		topics = append(topics, topic)
		f.run(func(ctx context.Context) error {
			for m, err := sub.Next(ctx); err == nil; m, err = sub.Next(ctx) {
				for _, value := range f.valuesOf(m.Data) {
					note(value)
				}
			}
			return nil
		})
	}
	return topics
}

// addReceiver connects a receiver of the given kind by a link of that speed. 0 means 100 Mbit/s. A reading node has only one topic.
func (f *steadyFeed) addReceiver(kind string, kbits int) *steadyReceiver {
	r := &steadyReceiver{arrived: map[int]time.Time{}}
	f.receivers = append(f.receivers, r)
	server := host.InfoFromHost(f.server)
	switch kind {
	case plain:
		h := f.newHost(kbits)
		f.joinPlainly(h, r.note)
		require.NoError(f.t, h.Connect(f.t.Context(), *server))
	case follower:
		h := f.newHost(kbits)
		ps, err := pubsub.NewGossipSub(f.t.Context(), h)
		require.NoError(f.t, err)
		following, err := replica.Subscribe(h, ps, f.replicaConfig())
		require.NoError(f.t, err)
		f.run(following.Run)
		require.NoError(f.t, h.Connect(f.t.Context(), *server))
		f.watch(r, following.Topic)
	case readingNode:
		link, err := f.node.Link(f.t.Context(), "")
		require.NoError(f.t, err)
		f.watchNode(r, f.startNode(kbits, func(cfg *Config) { cfg.Network.Link = link.String() }))
	case memberNode:
		f.watchNode(r, f.startNode(kbits, func(cfg *Config) { cfg.Network.Bootstrap = []string{f.node.address()} }))
	}
	return r
}

func (f *steadyFeed) watchNode(r *steadyReceiver, n *running) {
	f.watch(r, func(name string) (*replica.Reader, error) {
		topic, err := n.Topic(name)
		require.NoError(f.t, err)
		return &topic.Reader, nil
	})
}

func (f *steadyFeed) watch(r *steadyReceiver, open func(topic string) (*replica.Reader, error)) {
	for _, name := range f.topicNames() {
		topic, err := open(name)
		require.NoError(f.t, err)
		f.run(func(ctx context.Context) error {
			for event := range topic.Watch(ctx, "p/") {
				r.note(event.New.Value)
			}
			return nil
		})
	}
}

// write makes changes for steadyWarmUp and then for span, and fills in the results of the receivers.
func (f *steadyFeed) write(span time.Duration) {
	time.Sleep(10 * time.Second) // the receivers subscribe
	var written []time.Time
	for i := range f.perSecond * int((steadyWarmUp + span).Seconds()) {
		value := make([]byte, f.bytes)
		rand.Read(value)
		binary.BigEndian.PutUint64(value, uint64(i))
		written = append(written, time.Now())
		require.NoError(f.t, f.writers[i%f.topics](fmt.Sprint("p/", i), value))
		time.Sleep(time.Second / time.Duration(f.perSecond))
	}
	time.Sleep(20 * time.Second) // what is later counts as lost
	synctest.Wait()
	for _, r := range f.receivers {
		r.summarize(written)
	}
}

func (r *steadyReceiver) summarize(written []time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var delays []time.Duration
	for number, at := range written {
		switch arrived := r.arrived[number]; {
		case arrived.IsZero():
			r.lost++
		case at.Sub(written[0]) >= steadyWarmUp:
			delays = append(delays, arrived.Sub(at))
		}
	}
	if slices.Sort(delays); len(delays) > 0 {
		r.median, r.p99 = delays[len(delays)/2], delays[len(delays)*99/100]
	}
}
