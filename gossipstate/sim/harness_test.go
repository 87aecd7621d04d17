package sim

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// tester is implemented by testing.T, testing.B and rapid.T.
type tester interface {
	require.TestingT
	Helper()
	Logf(format string, args ...any)
}

// world is a simulated network under test. Its failure messages include the seed.
type world struct {
	t tester
	*Sim
	shared map[string]claim
	owned  map[ownedKey]claim
	writes int
}

// claim is the newest write of a key, which all nodes must show in the end.
type claim struct {
	clock   wire.Clock
	owner   wire.ID
	value   string
	deleted bool
}

type ownedKey struct {
	node int
	key  string
}

func newWorld(t tester, cfg Config) *world {
	t.Helper()
	s, err := New(cfg)
	require.NoError(t, err)
	return &world{t: t, Sim: s, shared: map[string]claim{}, owned: map[ownedKey]claim{}}
}

// small returns the Config of a small network, with short beat chains that are cheap to compute but outlast these
// tests.
func small(seed uint64, nodes int) Config {
	cfg := DefaultConfig(seed, nodes)
	cfg.StartSpread = 200 * time.Millisecond
	cfg.BeatLength = 400
	return cfg
}

func (w *world) seed() string { return fmt.Sprintf("seed %d at %s", w.cfg.Seed, w.Now()) }

func (w *world) run(d time.Duration) {
	w.t.Helper()
	require.NoError(w.t, w.RunFor(d))
}

// within runs until done returns true, and fails if that takes longer than d.
func (w *world) within(d time.Duration, done func() bool, what string) time.Duration {
	w.t.Helper()
	took, ok, err := w.runUntil(d, done)
	require.NoError(w.t, err)
	if !ok {
		require.Fail(w.t, "not within "+d.String()+": "+what, w.seed())
	}
	return took
}

// start runs until all nodes know each other.
func (w *world) start() {
	w.t.Helper()
	w.run(w.cfg.StartSpread)
	w.within(w.cfg.FirstSync+w.cfg.AntiEntropy, func() bool {
		return w.Converged() && w.State(0) != nil && len(w.Members(0)) == w.members()
	}, "all nodes know each other")
}

// graphVersions returns a number that changes whenever a running node learns of new round trips.
func (w *world) graphVersions() (sum uint64) {
	for _, n := range w.nodes {
		if n.proc != nil {
			sum += n.proc.Graph.Version()
		}
	}
	return sum
}

// versionsOnMain returns a checksum of what each running node holds on Main.
func (w *world) versionsOnMain() (sums []uint64) {
	for _, n := range w.nodes {
		if n.proc != nil {
			sums = append(sums, n.proc.topic[mainTopic].sum)
		}
	}
	return sums
}

// awaitTrees runs until no node has published its round trips for a while.
func (w *world) awaitTrees() {
	w.t.Helper()
	const calm = 10 * time.Second
	version, changed := uint64(0), w.Now()
	w.within(5*time.Minute, func() bool {
		if v := w.graphVersions(); v != version {
			version, changed = v, w.Now()
		}
		return w.Now()-changed >= calm
	}, "the trees have settled")
}

// load gives every member more state than a rumor repeats, so that rumors carry deltas instead of the whole state.
func (w *world) load(bytes int) {
	w.t.Helper()
	for i := range w.cfg.Nodes - w.cfg.Followers {
		for k := range (bytes + largest - 1) / largest {
			w.set(i, fmt.Sprint("~/load/", k), strings.Repeat("x", min(bytes, largest)))
		}
	}
	w.run(time.Second)
}

const largest = 32 << 10 // the largest value that load writes, in bytes

// converge runs until all nodes agree, for at most the given number of anti-entropy intervals. It then checks that no
// write was lost or revived, and that no node has anything left to send.
func (w *world) converge(rounds int) time.Duration {
	w.t.Helper()
	took := w.within(time.Duration(rounds)*w.cfg.AntiEntropy, w.Converged, fmt.Sprintf("one state after %d rounds", rounds))
	require.NoError(w.t, w.checkConverged())
	w.requireClaims()
	return took
}

// requireQuiet checks that converged nodes send each other no more state.
func (w *world) requireQuiet() {
	w.t.Helper()
	w.run(80 * time.Second) // wait for messages in flight, and for withdrawals, which are delayed by a minute
	before, pushed, lists, main := w.Total(), w.currentSpread(), w.graphVersions(), w.versionsOnMain()
	w.run(policy.IdleSyncEvery + 2*w.cfg.AntiEntropy)
	require.Equal(w.t, main, w.versionsOnMain(), w.seed())
	if w.graphVersions() != lists {
		return // jitter has made a node correct a round trip, and the counters do not tell the topics apart
	}
	after := w.Total()
	require.Equal(w.t, before.Applied, after.Applied, w.seed())
	require.Equal(w.t, before.Rumors, after.Rumors, w.seed())
	const framesOfOneSample = 4 // each end of a connection asks for an acknowledgement, to measure the round trip
	require.LessOrEqual(w.t, after.Pushes-before.Pushes, uint64(framesOfOneSample*len(w.edges)), w.seed())
	require.Equal(w.t, pushed, w.currentSpread(), w.seed())
	require.Equal(w.t, before.Stale, after.Stale, w.seed())
	require.Equal(w.t, before.Pulls, after.Pulls, w.seed())
	syncs := after.Syncs - before.Syncs
	require.Positive(w.t, syncs, w.seed())
	require.InDelta(w.t, 2*syncs, after.SyncFrames-before.SyncFrames, 4, "a sync of equals is two hellos; %s", w.seed())
}

// write sets or deletes a key on one node, and records the expected final value. It does nothing if the node cannot
// write now, or if the key to delete does not exist.
func (w *world) write(node int, key, value string, deleted bool) {
	w.t.Helper()
	state := w.State(node)
	if state == nil {
		require.ErrorIs(w.t, w.Set(node, key, value), errNotRunning)
		return
	}
	winner := state.Get(key)
	if !gossipstate.Shared(mainTopicName, key) {
		winner = state.GetOwned(w.nodes[node].id, key)
	}
	c := claim{clock: 1, owner: w.nodes[node].id, value: value, deleted: deleted}
	if winner.Entry != nil {
		c.clock = winner.Entry.Clock + 1
	}
	if !winner.Live() {
		c.clock = max(c.clock, state.DroppedClock()+1)
	}
	var err error
	if deleted {
		err = w.Delete(node, key)
	} else {
		err = w.Set(node, key, value)
	}
	switch {
	case err == errNotRunning:
		return
	case deleted && !winner.Live():
		require.ErrorIs(w.t, err, gossipstate.ErrNotFound, w.seed())
		return
	}
	require.NoError(w.t, err, w.seed())
	w.writes++
	if !gossipstate.Shared(mainTopicName, key) {
		w.owned[ownedKey{node, key}] = c
		return
	}
	best := w.shared[key]
	if cmp.Or(cmp.Compare(c.clock, best.clock), c.owner.Compare(best.owner)) > 0 {
		w.shared[key] = c
	}
}

func (w *world) set(node int, key, value string) { w.t.Helper(); w.write(node, key, value, false) }
func (w *world) del(node int, key string)        { w.t.Helper(); w.write(node, key, "", true) }

// requireClaims checks on every node that each key has the value of its newest write.
func (w *world) requireClaims() {
	w.t.Helper()
	for _, n := range w.nodes {
		if n.proc == nil {
			continue
		}
		for key, c := range w.shared {
			w.requireClaim(n.index, key, w.byID[c.owner].index, c)
		}
		for k, c := range w.owned {
			w.requireClaim(n.index, k.key, k.node, c)
		}
	}
}

func (w *world) requireClaim(node int, key string, owner int, c claim) {
	w.t.Helper()
	value, ok := w.Get(node, key, owner)
	require.Equal(w.t, !c.deleted, ok, "node %d: %q of node %d, clock %d; %s", node, key, owner, c.clock, w.seed())
	require.Equal(w.t, c.value, value, "node %d: %q of node %d, clock %d; %s", node, key, owner, c.clock, w.seed())
}

// upTo returns the node indexes from a to b-1.
func upTo(a, b int) []int {
	var nodes []int
	for i := a; i < b; i++ {
		nodes = append(nodes, i)
	}
	return nodes
}

// seeds runs f as a subtest for each of n seeds.
func seeds(t *testing.T, n int, f func(t *testing.T, seed uint64)) {
	if raced || testing.Short() {
		n = 1
	}
	for seed := range uint64(n) {
		t.Run(fmt.Sprintf("seed %d", seed+1), func(t *testing.T) { f(t, seed+1) })
	}
}

// large is n, or a fifth of it with -short and under the race detector.
func large(n int) int {
	if raced || testing.Short() {
		return n / 5
	}
	return n
}
