package node

// These tests use a subscriber that does only what rust-libp2p's gossipsub does: it need not serve identify, announces
// its topic once, and never repeats that while it has any connection.

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/upgrader"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-libp2p/p2p/security/noise"
	"github.com/libp2p/go-msgio"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// terseHost is a host of such a subscriber. Two hosts with one key stand for two connections of one subscriber.
type terseHost struct {
	host.Host
	feed   *simFeed
	ip     string
	topic  string
	stream network.Stream // on which it writes; nil at first

	mu      sync.Mutex
	keys    map[string]bool // that it has received
	largest int             // the size of the largest RPC, with its length
}

func (s *simFeed) newTerseHost(key crypto.PrivKey, options ...libp2p.Option) *terseHost {
	h := &terseHost{feed: s, ip: s.nextIP(), topic: mainTopic, keys: map[string]bool{}}
	h.Host = s.net.Host(h.ip, 0, append(options, libp2p.Identity(key))...)
	s.t.Cleanup(func() { assert.NoError(s.t, h.Close()) })
	h.SetStreamHandler(pubsub.GossipSubID_v11, h.receive)
	h.RemoveStreamHandler(identify.ID)
	h.RemoveStreamHandler(identify.IDPush)
	synctest.Wait() // otherwise it would push the change of its protocols
	return h
}

func (h *terseHost) receive(s network.Stream) {
	defer s.Reset()
	for rpcs := msgio.NewVarintReader(s); ; {
		encoded, err := rpcs.ReadMsg()
		if err != nil {
			return
		}
		h.record(encoded)
	}
}

func (h *terseHost) record(encoded []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.largest = max(h.largest, protowire.SizeBytes(len(encoded)))
	var rpc pubsubpb.RPC
	assert.NoError(h.feed.t, proto.Unmarshal(encoded, &rpc))
	for _, m := range rpc.Publish {
		u, err := wire.UnmarshalUpdate(m.Data)
		assert.NoError(h.feed.t, err)
		for _, e := range u.Entries {
			h.keys[e.Key] = true
		}
	}
}

func (h *terseHost) has(key string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keys[key]
}

// dial makes a connection, which is limited if the address is a relayed one.
func (h *terseHost) dial(address string) *terseHost {
	info, err := peer.AddrInfoFromString(address)
	require.NoError(h.feed.t, err)
	ctx := context.Background()
	if !strings.Contains(address, "/p2p-circuit") {
		ctx = network.WithForceDirectDial(ctx, "test")
	}
	require.NoError(h.feed.t, h.Connect(ctx, *info))
	return h
}

func (h *terseHost) send(rpc *pubsubpb.RPC) {
	t := h.feed.t
	if h.stream == nil {
		ctx := network.WithAllowLimitedConn(t.Context(), "test")
		var err error
		h.stream, err = h.NewStream(ctx, h.feed.entry().Info().ID, pubsub.GossipSubID_v11)
		require.NoError(t, err)
	}
	encoded, err := proto.Marshal(rpc)
	require.NoError(t, err)
	require.NoError(t, msgio.NewVarintWriter(h.stream).WriteMsg(encoded))
}

// announce subscribes to its topic, or cancels that. It returns when the member has received it.
func (h *terseHost) announce(subscribe bool) *terseHost {
	h.send(&pubsubpb.RPC{Subscriptions: []*pubsubpb.RPC_SubOpts{{Topicid: &h.topic, Subscribe: &subscribe}}})
	time.Sleep(500 * time.Millisecond) // ten round trips through a relay
	return h
}

func (h *terseHost) graft() *terseHost {
	grafts := []*pubsubpb.ControlGraft{{TopicID: &h.topic}}
	h.send(&pubsubpb.RPC{Control: &pubsubpb.ControlMessage{Graft: grafts}})
	return h
}

// getsWrites reports whether one of the writes of the next 3 s arrives.
func (h *terseHost) getsWrites() bool {
	key := fmt.Sprint("at/", time.Now().UnixMilli())
	for range 6 {
		h.feed.write(key, time.Now().String())
		if time.Sleep(500 * time.Millisecond); h.has(key) {
			return true
		}
	}
	return false
}

// requireServed requires writes now, and also after all timeouts for undecided connections.
func (h *terseHost) requireServed() {
	h.feed.t.Helper()
	require.True(h.feed.t, h.getsWrites(), "it gets no writes")
	time.Sleep(time.Minute)
	require.True(h.feed.t, h.getsWrites(), "it no longer gets writes after a minute")
}

// addRelay gives the member a reservation at a limited relay, and returns its address there. It adds the relay
// transport by hand, because the profiles that have one watch the real interfaces, which stops virtual time.
func (s *simFeed) addRelay() string {
	t, member := s.t, s.entry().bare
	h := s.net.Host(s.nextIP(), 0)
	service, err := relay.New(h)
	require.NoError(t, err)
	t.Cleanup(func() {
		assert.NoError(t, service.Close())
		assert.NoError(t, h.Close())
	})
	muxers := []upgrader.StreamMuxer{{ID: yamux.ID, Muxer: yamux.DefaultTransport}}
	security, err := noise.New(noise.ID, member.Peerstore().PrivKey(member.ID()), muxers)
	require.NoError(t, err)
	upgrades, err := upgrader.New([]sec.SecureTransport{security}, muxers, nil, member.Network().ResourceManager(), nil)
	require.NoError(t, err)
	require.NoError(t, client.AddTransport(member, upgrades))
	_, err = client.Reserve(t.Context(), member, *host.InfoFromHost(h))
	require.NoError(t, err)
	return s.entry().through(fmt.Sprintf("%s/p2p/%s", h.Addrs()[0], h.ID()))
}

// terseNet is a network of one member, with the key of its subscriber.
type terseNet struct {
	*simFeed
	key crypto.PrivKey
}

// connect returns a new, direct connection of the subscriber.
func (s *terseNet) connect() *terseHost { return s.newTerseHost(s.key).dial(s.entry().address()) }

// terseHistories each end by requiring the right outcome.
var terseHistories = map[string]func(s *terseNet){
	"it has no identify": func(s *terseNet) {
		s.connect().announce(true).graft().requireServed()
	},
	"identify never answers": func(s *terseNet) {
		h := s.newTerseHost(s.key)
		h.SetStreamHandler(identify.ID, func(network.Stream) {})
		h.dial(s.entry().address()).announce(true)
		time.Sleep(identify.DefaultTimeout)
		h.requireServed()
	},
	"the first connection ends, and the second has a stream": func(s *terseNet) {
		first, second := s.connect().announce(true), s.connect().graft()
		second.requireServed()
		require.NoError(s.t, first.Close())
		second.requireServed()
	},
	"the first connection ends, and the second has no stream": func(s *terseNet) {
		first, second := s.connect().announce(true).graft(), s.connect()
		first.requireServed()
		require.NoError(s.t, first.Close())
		second.requireServed()
	},
	"each connection ends as soon as the next is there": func(s *terseNet) {
		last := s.connect().announce(true).graft()
		for range 10 {
			next := s.connect()
			time.Sleep(100 * time.Millisecond)
			require.NoError(s.t, last.Close())
			last = next
			require.True(s.t, last.getsWrites())
		}
		last.requireServed()
	},
	"it subscribes through a relay, and then connects directly": func(s *terseNet) {
		h := s.newTerseHost(s.key, libp2p.EnableRelay()).dial(s.addRelay()).announce(true).graft()
		relayed := h.stream.Conn()
		require.True(s.t, relayed.Stat().Limited)
		time.Sleep(10 * time.Second)
		h.dial(s.entry().address())
		require.True(s.t, h.getsWrites())
		require.NoError(s.t, relayed.Close())
		h.requireServed()
	},
	"only a relayed connection is left for a while": func(s *terseNet) {
		circuit := s.addRelay()
		direct := s.connect().announce(true).graft()
		s.newTerseHost(s.key, libp2p.EnableRelay()).dial(circuit)
		require.True(s.t, direct.getsWrites())
		require.NoError(s.t, direct.Close())
		time.Sleep(10 * time.Second)
		s.connect().requireServed()
	},
	"it crashes, and restarts with the same key": func(s *terseNet) {
		crashed := s.connect().announce(true).graft()
		require.True(s.t, crashed.getsWrites())
		s.lost.Store(crashed.ip, true)
		s.connect().announce(true).graft().requireServed()
	},
	"it crashes before it accepts the member's stream, and restarts": func(s *terseNet) {
		crashed := s.connect()
		crashed.send(&pubsubpb.RPC{})
		time.Sleep(5 * time.Millisecond) // the RPC is under way
		s.lost.Store(crashed.ip, true)
		restarted := s.connect().announce(true).graft()
		time.Sleep(10 * time.Second) // libp2p's timeout for the stream on the dead connection
		restarted.requireServed()
	},
	"it cancels on another connection": func(s *terseNet) {
		first := s.connect().announce(true).graft()
		require.True(s.t, first.getsWrites())
		second := s.connect().announce(false)
		require.False(s.t, first.getsWrites())
		require.False(s.t, second.getsWrites())
	},
	"one of two processes cancels": func(s *terseNet) {
		staying := s.connect().announce(true).graft()
		s.connect().announce(true).graft().announce(false)
		staying.requireServed()
	},
	"its last connection ends": func(s *terseNet) {
		gone := s.connect().announce(true).graft()
		require.True(s.t, gone.getsWrites())
		require.NoError(s.t, gone.Close())
		time.Sleep(5 * time.Second)
		unsubscribed := s.connect()
		unsubscribed.send(&pubsubpb.RPC{})
		require.False(s.t, unsubscribed.getsWrites())
	},
}

func TestSubscriptionIsTrackedPerPeerNotPerConnection(t *testing.T) {
	t.Parallel()
	for _, access := range []string{openToAll, asFeed} {
		for name, history := range terseHistories {
			t.Run(access+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					history(&terseNet{startSimFeed(t, access, 1), testseed.Key(t)})
				})
			})
		}
	}
}

// Changes on the topic members are not pushed, so a subscriber gets those of other members only after a graft.
func TestGraftSentThroughARelayAppliesToTheDirectConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, openToAll, 2)
		h := s.newTerseHost(testseed.Key(t), libp2p.EnableRelay())
		h.topic = replica.GossipTopic("test", wire.Members)
		h.dial(s.addRelay()).announce(true).graft()
		time.Sleep(10 * time.Second)
		h.dial(s.entry().address())
		time.Sleep(time.Second)
		require.NoError(t, s.members[0].Replica().SetTags(t.Context(), map[string]string{"zone": "north"}))
		require.Eventually(t, func() bool { return h.has("node.tags") }, time.Second, 20*time.Millisecond)
	})
}

// rust-libp2p reads up to 8 KiB at a time, and fails if its buffer then exceeds 64 KiB. In the worst case the buffer
// lacked one byte of an RPC before that read.
func TestLargeWritesFitIntoTheReadBufferOfRust(t *testing.T) {
	t.Parallel()
	const buffer, chunk = 64 << 10, 8 << 10
	for _, access := range []string{openToAll, asFeed} {
		t.Run(access, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSimFeed(t, access, 3)
				h := s.newTerseHost(testseed.Key(t)).dial(s.entry().address()).announce(true).graft()
				require.True(t, h.getsWrites())

				const burst = 400 // writes of 1,000 bytes on each member
				var writers sync.WaitGroup
				for i := range burst * len(s.members) {
					topic := s.members[i%len(s.members)].topic(t)
					writers.Go(func() {
						_, err := topic.Set(t.Context(), fmt.Sprint("burst/", i), make([]byte, 1000), replica.WriteOptions{})
						assert.NoError(t, err)
					})
				}
				writers.Wait()
				time.Sleep(10 * time.Second)
				for i := range burst * len(s.members) {
					require.True(t, h.has(fmt.Sprint("burst/", i)), "write %d of the burst is missing", i)
				}

				for size := 56_000; size <= wire.MaxValue; size += 250 {
					s.write(fmt.Sprint("large/", size), strings.Repeat("x", size))
					time.Sleep(2 * time.Second)
				}
				require.True(t, h.has("large/56000"))
				require.True(t, h.getsWrites())
				h.mu.Lock()
				defer h.mu.Unlock()
				require.LessOrEqual(t, h.largest-1+chunk, buffer)
			})
		})
	}
}
