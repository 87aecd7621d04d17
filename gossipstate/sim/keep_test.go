package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// setOrDelete makes one of nodes set or delete one of the given number of keys.
func (w *world) setOrDelete(rng *rand.Rand, nodes []int, keys int) {
	w.t.Helper()
	if node, key := nodes[rng.IntN(len(nodes))], fmt.Sprint("key/", rng.IntN(keys)); rng.IntN(3) == 0 {
		w.del(node, key)
	} else {
		w.set(node, key, w.seed())
	}
}

func TestNoKeyIsLostWhenEveryNodeIsReplacedThreeTimes(t *testing.T) {
	t.Parallel()
	seeds(t, 1, func(t *testing.T, seed uint64) {
		const nodes = 6
		keys := large(1000)
		cfg := small(seed, nodes)
		cfg.Liveness.ForgetAfter = time.Minute
		w := newWorld(t, cfg)
		w.start()
		rng, places := rand.New(rand.NewPCG(seed, 0)), upTo(0, nodes)
		for node := range nodes {
			var writes []gossipstate.Mutation
			for i := node; i < keys; i += nodes {
				key := fmt.Sprint("key/", i)
				writes = append(writes, gossipstate.Mutation{Key: key, Value: []byte(key)})
				w.shared[key] = claim{clock: 1, owner: w.nodes[node].id, value: key}
			}
			require.NoError(t, w.Write(node, writes...))
		}
		w.converge(2)
		for replaced := range 3 * nodes {
			for range 3 {
				w.setOrDelete(rng, places, keys)
			}
			w.run(2 * time.Second)
			place := replaced % nodes
			if rng.IntN(2) == 0 {
				w.leaveNetwork(places[place])
				w.run(time.Second)
			}
			places[place] = w.Replace(places[place])
			w.run(time.Duration(8+rng.IntN(20)) * time.Second)
		}
		w.run(2 * cfg.Liveness.ForgetAfter)
		require.Len(t, w.Members(places[0]), nodes, "all writers are forgotten")
		require.Len(t, w.shared, keys)
		w.converge(1)
		settled := w.State(places[0]).Fingerprint()
		w.run(2 * time.Minute)
		require.Equal(t, settled, w.State(places[0]).Fingerprint(), "keepers write nothing while nothing changes")
	})
}

// Partitions last long enough for each side to adopt the other's keys, while both go on writing and deleting them.
func TestNoDeletedKeyReturnsThroughAdoption(t *testing.T) {
	t.Parallel()
	seeds(t, 3, func(t *testing.T, seed uint64) {
		const nodes = 6
		cfg := small(seed, nodes)
		cfg.Liveness.ForgetAfter, cfg.KeepAfter = 3*time.Minute, 15*time.Second
		w := newWorld(t, cfg)
		w.start()
		rng, places := rand.New(rand.NewPCG(seed, 0)), upTo(0, nodes)
		writeFor := func(steps int) {
			for range steps {
				w.setOrDelete(rng, places, 20)
				w.run(time.Duration(rng.IntN(3000)) * time.Millisecond)
			}
		}
		for range 5 {
			writeFor(10)
			rng.Shuffle(nodes, func(i, j int) { places[i], places[j] = places[j], places[i] })
			cut := 1 + rng.IntN(nodes-1)
			w.Partition(places[:cut], places[cut:])
			writeFor(40)
			w.Heal()
			w.run(45 * time.Second)
			w.converge(2)
			places[0] = w.Replace(places[0])
			w.run(10 * time.Second)
		}
		w.run(cfg.Liveness.ForgetAfter + 30*time.Second)
		require.Len(t, w.Members(places[0]), nodes)
		w.converge(1)
	})
}

func TestExpiredKeyOfADeadOwnerIsRemovedWithinASecond(t *testing.T) {
	seeds(t, 2, func(t *testing.T, seed uint64) {
		for _, ttl := range []time.Duration{2 * time.Second, 30 * time.Second} {
			cfg := small(seed, 8)
			cfg.Followers = 1
			w := newWorld(t, cfg)
			w.start()
			expires := w.Now() + ttl
			require.NoError(t, w.Write(0, gossipstate.Mutation{Key: "svc", Value: []byte("a"), Expires: uint64(epoch.Add(expires).UnixMilli())}))
			w.run(time.Second)
			w.transitions()
			w.Vanish(0)
			went := map[int]time.Duration{}
			w.within(ttl+2*policy.FollowerLag, func() bool {
				for node := 1; node < cfg.Nodes; node++ {
					if _, there := w.Get(node, "svc", 0); !there && went[node] == 0 {
						went[node] = w.Now()
					}
				}
				return len(went) == cfg.Nodes-1
			}, "the key is gone everywhere")
			due := map[int]time.Duration{7: expires + policy.FollowerLag}
			for _, seen := range w.transitions() {
				if seen.Member == 0 && seen.To == liveness.Dead {
					due[seen.By] = max(expires, seen.At)
				}
			}
			for node, at := range went {
				require.GreaterOrEqual(t, at, due[node]-time.Millisecond, "node %d; %s", node, w.seed())
				require.Less(t, at, due[node]+time.Second, "node %d; %s", node, w.seed())
			}
		}
	})
}
