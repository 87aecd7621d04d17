package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// relayedNet has three connected nodes. A fourth, far, reaches only the first, through a relay with the default limits.
type relayedNet struct {
	*cluster
	near, all []*node
	far       *node
	circuit   peer.AddrInfo
}

func onRelayedNet(t *testing.T, test func(*testing.T, *relayedNet)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		near, far, via := c.mesh(3), c.start(), c.app().host
		service, err := relay.New(via)
		require.NoError(t, err)
		defer service.Close()
		c.dial(near[0].host, via)
		c.dial(far.host, via)
		_, err = client.Reserve(t.Context(), near[0].host, peer.AddrInfo{ID: via.ID()})
		require.NoError(t, err)
		circuit, err := peer.AddrInfoFromString(fmt.Sprintf("%s/p2p/%s/p2p-circuit/p2p/%s", via.Addrs()[0], via.ID(), near[0].host.ID()))
		require.NoError(t, err)
		n := &relayedNet{c, near, append(near, far), far, *circuit}
		n.openCircuit()
		within(t, time.Minute, "all agree", func() bool { return c.equal(n.all...) })
		c.settle()
		test(t, n)
	})
}

func (n *relayedNet) openCircuit() {
	n.far.host.Peerstore().ClearAddrs(n.circuit.ID)
	require.NoError(n.t, n.far.host.Connect(n.t.Context(), n.circuit))
	require.True(n.t, n.far.isLimited(n.circuit.ID))
}

// subscriberOf connects a plain subscriber to a node, and returns a function that collects its keys.
func (n *relayedNet) subscriberOf(t *testing.T, source *node) func() []string {
	app := n.app()
	n.dial(app.host, source.host)
	sub := app.subscribePlainly(t)
	n.settle()
	return func() []string { return keysOfRumors(t, sub) }
}

func TestPushesCrossALimitedRelayToTheSubscribersOnBothSides(t *testing.T) {
	onRelayedNet(t, func(t *testing.T, n *relayedNet) {
		nearKeys, farKeys := n.subscriberOf(t, n.near[2]), n.subscriberOf(t, n.far)
		d := watchAll(t, n.all)
		d.write(t, n.all, 1, 8*time.Second)
		d.write(t, n.all, 20, 3*time.Second)
		require.Less(t, d.p99(t, len(n.all)), 10*n.latency)
		require.Subset(t, nearKeys(), slices.Collect(maps.Keys(d.written)))
		require.Subset(t, farKeys(), slices.Collect(maps.Keys(d.written)))
		require.True(t, n.far.isLimited(n.circuit.ID))
	})
}

func TestAWriteBetweenTwoCircuitsReachesSubscribers(t *testing.T) {
	onRelayedNet(t, func(t *testing.T, n *relayedNet) {
		keys := n.subscriberOf(t, n.near[2])
		n.far.set(t, "before", "value")
		n.settle()
		require.NoError(t, n.far.host.Network().ClosePeer(n.circuit.ID))
		synctest.Wait()
		n.far.set(t, "between", "value")
		n.openCircuit()
		require.Subset(t, keys(), []string{"before", "between"})
	})
}

func TestPushesLeaveHalfOfARelaysBytesToSyncsAndBeats(t *testing.T) {
	onRelayedNet(t, func(t *testing.T, n *relayedNet) {
		limit, conn := relay.DefaultLimit().Data, n.far.pushConn(n.circuit.ID)
		for i := range limit / 1000 {
			n.far.set(t, "large", fmt.Sprint(i, strings.Repeat("x", 1000)))
			time.Sleep(policy.PublishEvery)
		}
		d := watchAll(t, n.all)
		d.write(t, n.all, 20, 10*time.Second)
		require.Less(t, d.p99(t, len(n.all)), policy.BusySyncEvery*3/4)
		require.InEpsilon(t, limit/2, n.far.count(CountPushBytes, "out"), 0.1)
		require.False(t, conn.IsClosed())
	})
}

func TestPushesMoveFromARelayToADirectConnection(t *testing.T) {
	onRelayedNet(t, func(t *testing.T, n *relayedNet) {
		keys, target := n.subscriberOf(t, n.near[2]), n.near[0].host
		n.far.set(t, "relayed", "value")
		direct := network.WithForceDirectDial(t.Context(), "test")
		require.NoError(t, n.far.host.Connect(direct, peer.AddrInfo{ID: target.ID(), Addrs: target.Addrs()}))
		n.settle()
		var written []string
		for i := range relay.DefaultLimit().Data / 10_000 {
			written = append(written, fmt.Sprint("direct/", i))
			n.far.set(t, written[i], strings.Repeat("x", 10_000))
			time.Sleep(policy.PublishEvery)
		}
		require.Subset(t, keys(), written)
	})
}
