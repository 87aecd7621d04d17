package edge

import (
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

func TestOnlyALastingQueueMakesALinkSlow(t *testing.T) {
	const long, some = time.Second, 2 * policy.RoomyDelay
	for name, c := range map[string]struct {
		queueing      []time.Duration // repeated for two seconds
		unthinnable   bool
		thin, batches bool
	}{
		"jitter":                       {queueing: []time.Duration{policy.RoomyDelay}, unthinnable: true},
		"single stalls":                {queueing: []time.Duration{long, 0, 0, 0, 0}, unthinnable: true},
		"a queue that comes and goes":  {queueing: []time.Duration{some, 0}, thin: true},
		"a long queue of small values": {queueing: []time.Duration{long}, thin: true},
		"a short queue of large ones":  {queueing: []time.Duration{some}, unthinnable: true, thin: true},
		"a long queue of large ones":   {queueing: []time.Duration{long}, unthinnable: true, thin: true, batches: true},
	} {
		var l link
		for i := range int(2 * time.Second / sampleEvery) {
			l.judge(c.queueing[i%len(c.queueing)], sampleEvery, c.unthinnable, epoch)
		}
		require.Equal(t, c.thin, l.thinUntil.After(epoch), name)
		require.Equal(t, c.batches, l.batchUntil.After(epoch), name)
	}
}

// withoutCounters hides that connections use QUIC.
type withoutCounters struct{ network.Network }

type opaqueConn struct{ network.Conn }

func (opaqueConn) As(any) bool { return false }

func (n withoutCounters) ConnsToPeer(p peer.ID) (conns []network.Conn) {
	for _, c := range n.Network.ConnsToPeer(p) {
		conns = append(conns, opaqueConn{c})
	}
	return conns
}

func TestSlowLinkIsFoundOnAnyTransport(t *testing.T) {
	for name, wrap := range map[string]func(network.Network) network.Network{
		"by counters": func(n network.Network) network.Network { return n },
		"by probes":   func(n network.Network) network.Network { return withoutCounters{n} },
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { findSlowLink(t, wrap) }) })
	}
}

func findSlowLink(t *testing.T, wrap func(network.Network) network.Network) {
	sim := quicnet.New(t, func(*simnet.Packet) time.Duration { return 20 * time.Millisecond })
	server, fast, slow := sim.Host("1.0.0.1", 0), sim.Host("1.0.0.2", 0), sim.Host("1.0.0.3", 256_000)
	defer server.Close()
	ps, err := pubsub.NewGossipSub(t.Context(), server)
	require.NoError(t, err)
	for _, h := range []host.Host{fast, slow} {
		defer h.Close()
		_, err := pubsub.NewGossipSub(t.Context(), h)
		require.NoError(t, err)
		require.NoError(t, h.Connect(t.Context(), *host.InfoFromHost(server)))
	}
	sender := NewSender(ps, wrap(server.Network()))
	go sender.Run(t.Context())
	time.Sleep(time.Second)

	both := []peer.ID{fast.ID(), slow.ID()}
	for range 300 { // these are no updates, and so cannot be thinned
		require.True(t, sender.Send(&pubsubpb.Message{From: []byte{1}, Data: make([]byte, 1000)}, both))
		time.Sleep(10 * time.Millisecond)
	}
	sender.mu.Lock()
	_, found := sender.links.split(both, time.Now())
	sender.mu.Unlock()
	require.Equal(t, []peer.ID{slow.ID()}, found)
	require.True(t, sender.NeedsBatches())

	require.NoError(t, server.Network().ClosePeer(slow.ID()))
	sender.Maintain(time.Now())
	require.False(t, sender.NeedsBatches())
}

func TestOnlySmallMessagesForSlowLinksCallForBatches(t *testing.T) {
	for size, want := range map[int]bool{1000: true, 30_000: false} {
		var ls links
		d := deliveryOf(0, 0)
		d.thinned, d.message.Data = true, make([]byte, size)
		for range 10 {
			ls.handed(d, epoch)
		}
		require.Equal(t, want, ls.thinned.lasts(epoch), size)
	}
}

func TestOnlySingleChangesOnManyTopicsCallForBatches(t *testing.T) {
	for versions, want := range map[wire.Version]bool{1: true, policy.FullBatch: false} {
		var ls links
		now := epoch
		for i := range 100 {
			d := deliveryOf(i%16, 0)
			d.thinned, d.versions, now = true, versions, now.Add(10*time.Millisecond)
			ls.handed(d, now)
		}
		require.Equal(t, want, ls.thinned.lasts(now), versions)
	}
}
