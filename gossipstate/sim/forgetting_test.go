package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestDeadNodesDisappearForGood(t *testing.T) { churn(t, large(30)) }

// churn keeps replacing nodes by new identities. The old ones must disappear from every table, and never reappear.
func churn(t tester, nodes int) {
	t.Helper()
	const times, lasting = 5, 10 * time.Minute
	cfg := DefaultConfig(1, nodes)
	cfg.Liveness.ForgetAfter = time.Minute
	if nodes > 100 {
		// Relayed beats arrive only once per background period, which is 90 s among 200 members.
		cfg.Liveness.ForgetAfter = 5 * time.Minute
	}
	cfg.BeatLength = 400
	w := newWorld(t, cfg)
	w.start()
	places := upTo(0, nodes)
	first := map[[2]int]bool{} // the pairs of observer and member that have been seen
	for replaced := range times * nodes {
		w.run(lasting / time.Duration(times*nodes))
		place := replaced * 7 % nodes
		places[place] = w.Replace(places[place])
		w.requireNobodyReappears(first)
	}
	w.run(2 * cfg.Liveness.ForgetAfter)
	w.requireNobodyReappears(first)
	w.converge(1)
	for _, node := range places {
		require.Len(t, w.Members(node), nodes, "node %d; %s", node, w.seed())
		require.Equal(t, nodes, w.Count(node, liveness.Alive), "node %d; %s", node, w.seed())
	}

	fresh := newWorld(t, DefaultConfig(2, nodes))
	fresh.start()
	want, got := fresh.digestBytes(0), w.digestBytes(places[0])
	require.InDelta(t, want, got, float64(want)/10)
}

// requireNobodyReappears checks that no node adds the same member to its table twice.
func (w *world) requireNobodyReappears(first map[[2]int]bool) {
	w.t.Helper()
	for _, seen := range w.transitions() {
		if pair := [2]int{seen.By, seen.Member}; seen.From == 0 {
			if first[pair] {
				require.Fail(w.t, "a node is listed again", "by %d: %d at %s; %s", seen.By, seen.Member, seen.At, w.seed())
			}
			first[pair] = true
		}
	}
}

// digestBytes returns the size of all signed digests that a node holds, plus that of the item lists that it would send.
func (w *world) digestBytes(node int) int {
	size := 0
	for _, topic := range w.nodes[node].proc.topic {
		items := topic.State.Items()
		for _, item := range items {
			_, signed, _ := topic.State.Digest(item.Owner)
			size += len(signed.Digest) + len(signed.Signature)
		}
		size += len(wire.MarshalSyncFrame(&wire.SyncFrame{Items: &wire.SyncItems{Topic: topicNames[topic.index], Items: items}}))
	}
	return size
}

// A replica that was away for a hundred times the tombstones' time to live revives no deleted key: neither an owned
// key, nor a shared key whose writers are all alive.
func TestLongAbsentNodeRevivesNoDeletedKey(t *testing.T) {
	seeds(t, 4, func(t *testing.T, seed uint64) {
		cfg := small(seed, 8)
		cfg.TombstoneTTL = 2 * time.Second
		w := newWorld(t, cfg)
		w.start()
		w.load(2000)
		for i := range 8 {
			w.set(i, "shared", fmt.Sprint("before ", i))
			w.set(i, fmt.Sprint("gone/", i), "before")
			w.set(i, "~/own", "before")
			w.run(100 * time.Millisecond)
		}
		w.converge(1)
		w.Kill(7)
		w.run(time.Second)
		w.del(1, "shared")
		for i := range 7 {
			w.del(i, fmt.Sprint("gone/", i))
			w.del(i, "~/own")
		}
		for range 4 {
			w.run(25 * cfg.TombstoneTTL)
			for i := range 7 {
				w.set(i, "~/other", w.seed()) // a floor rises only with a write
			}
		}
		w.run(2 * time.Second)
		for _, i := range []int{0, 2, 3, 4, 5, 6} { // node 1 keeps its tombstones, because one of them hides a value of node 7
			require.Empty(t, w.State(0).ListOwned(w.nodes[i].id, "~/own"), "node %d has forgotten the tombstone", i)
		}
		w.Restart(7, false)
		w.run(time.Second)
		w.converge(2)
		for i := range 8 {
			for _, key := range []string{"shared", "gone/0", "gone/3", "gone/6"} {
				_, there := w.Get(i, key, 0)
				require.False(t, there, "%q is back on node %d; %s", key, i, w.seed())
			}
		}
	})
}
