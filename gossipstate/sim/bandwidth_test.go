package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	slowRate  = 32_000 // 256 kbit/s
	valueSize = 10_000
)

func (w *world) writeLarge(node, values int) {
	var mutations []gossipstate.Mutation
	for i := range values {
		mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint("large/", node, "/", i), Value: make([]byte, valueSize)})
	}
	require.NoError(w.t, w.Write(node, mutations...))
}

func (o *ordeal) writeOverSlowLink() {
	o.setBandwidth(1, slowRate, slowRate)
	o.writeLarge(o.steps%2, 20)
}

// awaitKeys returns how long it takes until all running nodes have that many keys, as a multiple of one slow transfer.
func (w *world) awaitKeys(values int) float64 {
	took := w.within(10*time.Minute, func() bool {
		for _, n := range w.nodes {
			if n.proc != nil && liveKeysOn(n.proc) < values {
				return false
			}
		}
		return true
	}, "all nodes to have the keys")
	return took.Seconds() * slowRate / float64(values*valueSize)
}

// withOneNodeDown runs test among 4 and among 20 nodes, of which the last is down.
func withOneNodeDown(t *testing.T, test func(t *testing.T, w *world)) {
	for _, nodes := range []int{4, 20} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			seeds(t, 3, func(t *testing.T, seed uint64) {
				w := healthy(t, nodes, func(c *Config) { c.Seed, c.Liveness.Trusting = seed, true })
				w.Vanish(nodes - 1)
				test(t, w)
			})
		})
	}
}

func TestStateCrossesASlowDownlinkAboutOnce(t *testing.T) {
	t.Parallel()
	withOneNodeDown(t, func(t *testing.T, w *world) {
		w.Kill(0)
		writers := len(w.nodes) - 2
		for i := range writers {
			w.writeLarge(1+i, 180/writers)
		}
		w.awaitKeys(180)
		w.setBandwidth(0, slowRate, slowRate)
		w.Restart(0, true)
		require.Less(t, w.awaitKeys(180), 1.5)
	})
}

func TestLargeWriteCrossesASlowUplinkAboutOnce(t *testing.T) {
	t.Parallel()
	withOneNodeDown(t, func(t *testing.T, w *world) {
		w.setBandwidth(0, slowRate, 0)
		w.writeLarge(0, 100)
		require.Less(t, w.awaitKeys(100), 1.7)
	})
}

func TestSlowReceiversOfAFastWriterDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	withOneNodeDown(t, func(t *testing.T, w *world) {
		for _, e := range w.nodes[0].edges {
			w.setBandwidth(e.nodes[1-e.side(w.nodes[0])].index, 0, slowRate)
		}
		w.writeLarge(0, 100)
		require.Less(t, w.awaitKeys(100), 2.0, "two transfers in a row")
	})
}

func TestNewNodeMovesOnFromASlowSource(t *testing.T) {
	t.Parallel()
	withOneNodeDown(t, func(t *testing.T, w *world) {
		w.Kill(0)
		w.writeLarge(1, 100)
		w.awaitKeys(100)
		w.setBandwidth(1, slowRate, 0)
		w.Restart(0, true)
		require.Less(t, w.awaitKeys(100), 0.5)
	})
}

// Syncs go on beside the transfer. The owner's digest changes meanwhile, so they cannot tell its hash from that of a new owner.
func TestBacklogOfAWriterThatGoesOnCrossesASlowUplinkAboutOnce(t *testing.T) {
	t.Parallel()
	seeds(t, 3, func(t *testing.T, seed uint64) {
		const backlog, period = 80, 45 * time.Second
		w := distant(t, seed, 3)
		w.setBandwidth(0, slowRate, 0)
		before := w.counters(0)
		w.writeLarge(0, backlog)
		behind := w.stream(1, period)
		after := w.counters(0)
		require.LessOrEqual(t, behind[len(behind)-1], 1)
		require.Less(t, float64(after.Bytes()-before.Bytes())/(backlog*valueSize+4000*period.Seconds()), 1.4, "copies")
	})
}
