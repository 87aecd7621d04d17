package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const megabit = 125_000 // in bytes a second

// distant returns a settled network whose nodes are 60 ms apart.
func distant(t *testing.T, seed uint64, nodes int) *world {
	w := healthy(t, nodes, func(c *Config) {
		c.Seed, c.Latency, c.Jitter, c.Liveness.Trusting = seed, 30*time.Millisecond, time.Millisecond, true
	})
	require.NoError(t, w.RunFor(30*time.Second))
	return w
}

// stream makes node 0 write new values of 4 kB for a period. Just before each further write, it notes how many of all its values the
// slowest other node lacks.
func (w *world) stream(perSecond int, period time.Duration) (behind []int) {
	for range perSecond * int(period.Seconds()) {
		written := liveKeysOn(w.nodes[0].proc) + 1
		require.NoError(w.t, w.Write(0, gossipstate.Mutation{Key: fmt.Sprint("reading/", written), Value: make([]byte, 4000)}))
		require.NoError(w.t, w.RunFor(time.Second/time.Duration(perSecond)))
		least := written
		for _, n := range w.nodes[1:] {
			if n.proc != nil {
				least = min(least, liveKeysOn(n.proc))
			}
		}
		behind = append(behind, written-least)
	}
	return behind
}

func (w *world) isLeaf(node int) bool { return w.nodes[node].proc.Survey.IsLeaf(w.now()) }

func TestWriterOnASlowUplinkBecomesALeafAndKeepsUp(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{10, 20} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, seed uint64) {
				w := distant(t, seed, nodes)
				w.Vanish(nodes - 1)
				w.setBandwidth(0, megabit, 0)
				w.stream(10, 8*time.Second)
				w.stream(5, 15*time.Second) // the backlog of those first seconds can take 13 s to reach the last node
				require.True(t, w.isLeaf(0))
				before := w.counters(0).PushBytes
				require.LessOrEqual(t, slices.Max(w.stream(5, 20*time.Second)), 1, "each value arrives within 400 ms")
				require.InDelta(t, 1, float64(w.counters(0).PushBytes-before)/(100*4000), 0.25, "copies")
				for node := 1; node < nodes-1; node++ {
					require.False(t, w.isLeaf(node))
				}
			})
		})
	}
}

func TestWriterCatchesUpAfterABurstAboveItsUplink(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 10} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, seed uint64) {
				w := distant(t, seed, nodes)
				w.setBandwidth(0, slowRate, 0)
				w.stream(10, 18*time.Second)
				w.stream(1, 55*time.Second) // one copy of all values takes 30 s
				require.LessOrEqual(t, slices.Max(w.stream(1, 10*time.Second)), 1)
			})
		})
	}
}

func TestFastNodesBecomeNoLeaves(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(*world){
		"a slow downlink": func(w *world) { w.setBandwidth(1, 0, slowRate) },
		"lost packets":    func(w *world) { require.NoError(w.t, w.SetLoss(0.03)) },
		"a bulk load":     func(w *world) { w.writeLarge(0, 40) },
	} {
		t.Run(name, func(t *testing.T) {
			w := distant(t, 1, 10)
			hinder(w)
			w.stream(5, 20*time.Second)
			require.False(t, w.isLeaf(0))
		})
	}
}

func TestChangesArriveWhenAllUplinksAreSlow(t *testing.T) {
	t.Parallel()
	w := distant(t, 1, 10)
	for node := range w.nodes {
		w.setBandwidth(node, megabit, 0)
	}
	w.stream(5, 40*time.Second)
	w.within(30*time.Second, w.Converged, "all nodes to agree")
}

func TestLeafOutlivesItsOutletAndEndsByItself(t *testing.T) {
	t.Parallel()
	w := distant(t, 1, 6)
	w.setBandwidth(0, megabit/2, 0)
	w.stream(5, 15*time.Second)
	avoided := func() []wire.ID { return w.nodes[0].proc.Spreading(w.now()).Avoided }
	require.Len(t, avoided(), 4)
	outlet := slices.IndexFunc(w.nodes, func(n *node) bool { return n.index > 0 && !slices.Contains(avoided(), n.id) })
	w.Vanish(outlet)
	w.stream(2, 20*time.Second)
	require.LessOrEqual(t, slices.Max(w.stream(2, 10*time.Second)), 1)

	w.setBandwidth(0, 0, 0)
	w.within(20*time.Minute, func() bool { return len(avoided()) == 0 }, "the leaf to use all its peers")
}

func TestLeafServesTheOthersWhenItsHelperCannot(t *testing.T) {
	t.Parallel()
	seeds(t, 3, func(t *testing.T, seed uint64) {
		w := distant(t, seed, 6)
		w.setBandwidth(0, megabit, 0)
		w.stream(10, 8*time.Second)
		w.stream(2, 8*time.Second)
		require.True(t, w.isLeaf(0))
		batches := 0
		write := func() {
			var batch []gossipstate.Mutation
			for i := range 13 {
				batch = append(batch, gossipstate.Mutation{Key: fmt.Sprint("report/", batches%3, "/", i), Value: make([]byte, 10_000)})
			}
			require.NoError(t, w.Write(0, batch...))
			batches++
		}
		held := func(n *node) wire.Version {
			item, _ := n.proc.topic[topicOf(mainTopicName)].State.Item(w.nodes[0].id)
			return item.Version
		}
		hasAll := func(n *node) bool { return held(n) == held(w.nodes[0]) }
		write()
		w.within(10*time.Second, func() bool { return slices.ContainsFunc(w.nodes[1:], hasAll) }, "one peer to fetch the batch")
		helper := 1 + slices.IndexFunc(w.nodes[1:], hasAll)
		w.nodes[0].bridges = true
		w.Partition([]int{helper})
		for range 3 {
			due := held(w.nodes[0]) + 1
			for range 8 {
				write()
				require.NoError(t, w.RunFor(4*time.Second))
			}
			for _, n := range w.nodes[1:] {
				require.GreaterOrEqual(t, held(n), due, "node %d has had no new batch for 32 s; the helper is %d", n.index, helper)
			}
		}
	})
}

func TestLeafServesTheOthersWhenItsHelperIsSlow(t *testing.T) {
	t.Parallel()
	seeds(t, 3, func(t *testing.T, seed uint64) {
		w := distant(t, seed, 6)
		w.setBandwidth(0, megabit, 0)
		w.stream(10, 8*time.Second)
		w.stream(2, 8*time.Second)
		require.True(t, w.isLeaf(0))
		var batch []gossipstate.Mutation
		for i := range 60 {
			batch = append(batch, gossipstate.Mutation{Key: fmt.Sprint("report/", i), Value: make([]byte, 10_000)})
		}
		require.NoError(t, w.Write(0, batch...))
		isFetching := func(n *node) bool { return len(n.proc.topic[topicOf(mainTopicName)].State.StagedOwners()) > 0 }
		w.within(10*time.Second, func() bool { return slices.ContainsFunc(w.nodes[1:], isFetching) }, "one peer to begin")
		helper := 1 + slices.IndexFunc(w.nodes[1:], isFetching)
		w.setBandwidth(helper, 0, megabit/20) // a copy then takes 96 s
		w.within(45*time.Second, func() bool {
			return !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.index != helper && liveKeysOn(n.proc) < liveKeysOn(w.nodes[0].proc) })
		}, "the others to have the batch")
	})
}
