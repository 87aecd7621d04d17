package edge

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/peerstreams"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

// stalledOutlet is an outlet whose connection sends nothing.
type stalledOutlet struct {
	outlet
	total  int64
	passed []*pubsub.RPC
}

func (o *stalledOutlet) offer(m *pubsubpb.Message, now time.Time) {
	o.total += int64(proto.Size(m))
	rpc := new(pubsub.RPC)
	rpc.Publish = append(rpc.Publish, m)
	o.add(rpc, o.total, now)
	o.recheck(now)
}

func (o *stalledOutlet) recheck(now time.Time) {
	for len(o.held) > 0 {
		rpc := o.release(o.isCrowded(0), now)
		if rpc == nil {
			return
		}
		o.passed = append(o.passed, rpc)
	}
}

func TestRPCsWaitBehindUnsentOnesAndAreMergedOnlyWhenOverdue(t *testing.T) {
	var o stalledOutlet
	for range crowdedFrom + 2*maxBatch {
		o.offer(&pubsubpb.Message{Data: []byte{1}}, epoch)
	}
	require.Len(t, o.passed, crowdedFrom)
	require.False(t, o.isCrowded(o.total))
	require.Len(t, o.release(false, epoch).Publish, 1)
	require.Len(t, o.release(true, epoch.Add(maxHeld)).Publish, maxBatch)
}

func TestOutletPassesEveryMessageInOrderAndWithinTheLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var o stalledOutlet
		var offered, passed []*pubsubpb.Message
		for _, size := range rapid.SliceOfN(rapid.SampledFrom([]int{1, 1000, 30_000, 57_000}), 0, 60).Draw(t, "sizes") {
			offered = append(offered, &pubsubpb.Message{Data: make([]byte, size)})
			o.offer(offered[len(offered)-1], epoch)
		}
		o.recheck(epoch.Add(maxHeld))
		for _, rpc := range o.passed {
			require.LessOrEqual(t, proto.Size(&rpc.RPC), peerstreams.MaxSent)
			passed = append(passed, rpc.Publish...)
		}
		require.Len(t, passed, len(offered))
		for i := range offered {
			require.Same(t, offered[i], passed[i])
		}
	})
}

func TestDefaultQueueOfPubsubDropsNothingOfABacklog(t *testing.T) {
	for name, c := range map[string]backlogCase{
		"in slow start":  {messages: 150, bytes: 4300, every: time.Millisecond},
		"on a slow link": {bitsPerSecond: 256_000, messages: 180, bytes: 1300, every: time.Second / 30},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, c.run) })
	}
}

type backlogCase struct {
	bitsPerSecond, messages, bytes int
	every                          time.Duration
}

func (c backlogCase) run(t *testing.T) {
	sim := quicnet.New(t, func(*simnet.Packet) time.Duration { return 20 * time.Millisecond })
	server, subscriber := sim.Host("1.0.0.1", 0), sim.Host("1.0.0.2", c.bitsPerSecond)
	defer server.Close()
	defer subscriber.Close()
	var received atomic.Int64
	ps, err := pubsub.NewGossipSub(t.Context(), server)
	require.NoError(t, err)
	_, err = pubsub.NewGossipSub(t.Context(), subscriber, pubsub.WithAppSpecificRpcInspector(func(_ peer.ID, rpc *pubsub.RPC) error {
		received.Add(int64(len(rpc.Publish)))
		return nil
	}))
	require.NoError(t, err)
	require.NoError(t, subscriber.Connect(t.Context(), *host.InfoFromHost(server)))
	sender := NewSender(ps, server.Network())
	go sender.Run(t.Context())
	time.Sleep(10 * time.Second)

	for range c.messages {
		require.True(t, sender.Send(&pubsubpb.Message{From: []byte{1}, Data: make([]byte, c.bytes)}, []peer.ID{subscriber.ID()}))
		time.Sleep(c.every)
	}
	time.Sleep(10 * time.Second)
	require.EqualValues(t, c.messages, received.Load())
}
