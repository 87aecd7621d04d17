package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/survey"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/testnet/testkit/globe"
)

// newWorldwide returns a network with the given latencies, whose trees have settled.
func newWorldwide(t tester, seed uint64, nodes int, latency func(a, b int) time.Duration) *world {
	cfg := small(seed, nodes)
	lan(&cfg)
	w := newWorld(t, cfg)
	w.geography = latency
	for _, e := range w.edges {
		e.latency = latency(e.nodes[0].index, e.nodes[1].index)
	}
	w.start()
	w.awaitTrees()
	return w
}

// arrivals compares the time that changes took to each node with the direct path.
type arrivals struct{ took, direct []time.Duration }

// ratio returns a percentile of the delays, divided by that of the direct paths.
func (a arrivals) ratio(percent int) float64 {
	i := len(a.took) * percent / 100
	return float64(a.took[i]) / float64(a.direct[i])
}

// writeToEach makes each of the nodes write one value, at most ten a second in all, and measures its delay to the
// others.
func (w *world) writeToEach(nodes []int, valueBytes int) (a arrivals) {
	for _, writer := range nodes {
		key, began := fmt.Sprint("key/", w.writes), w.Now()
		w.set(writer, key, strings.Repeat("x", valueBytes))
		waiting := slices.DeleteFunc(slices.Clone(nodes), func(i int) bool { return i == writer })
		for len(waiting) > 0 || w.Now() < began+100*ms {
			require.Less(w.t, w.Now()-began, 5*time.Second, "a change does not arrive: %s", w.seed())
			w.run(ms)
			waiting = slices.DeleteFunc(waiting, func(i int) bool {
				_, arrived := w.Get(i, key, writer)
				if arrived {
					a.took, a.direct = append(a.took, w.Now()-began), append(a.direct, w.geography(writer, i))
				}
				return arrived
			})
		}
	}
	slices.Sort(a.took)
	slices.Sort(a.direct)
	return a
}

// publications returns how often each node has published its round trips, at most. It counts all changes on members.
func (w *world) publications() (most int) {
	for _, n := range w.nodes {
		most = max(most, int(n.proc.Members().State.GetOwned(n.id, holder.KeyRoundTrips).Entry.Version)-1)
	}
	return most
}

func TestChangesCrossTheWorldAboutAsFastAsOverTheDirectPath(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const nodes, largeValue = 36, 30_000
	seeds(t, 1, func(t *testing.T, seed uint64) {
		w := newWorldwide(t, seed, nodes, globe.New(seed, globe.MaxSites).OneWay)
		a := w.writeToEach(upTo(0, nodes), 100)
		t.Logf("median %.2f and p99 %.2f times the direct path's; %d publications", a.ratio(50), a.ratio(99), w.publications())
		require.LessOrEqual(t, a.ratio(50), 1.15)
		require.LessOrEqual(t, a.ratio(99), 1.15)

		before := w.Total()
		w.writeToEach(upTo(0, nodes), largeValue)
		after := w.Total()
		require.Less(t, float64(after.Bytes()-before.Bytes())/(largeValue*nodes*(nodes-1)), 1.2, "copies of a large value")

		for i := range 3 {
			w.freezeNode(i, time.Minute)
		}
		a = w.writeToEach(upTo(3, nodes), 100)
		t.Logf("with silent nodes: median %.2f and p99 %.2f", a.ratio(50), a.ratio(99))
		require.LessOrEqual(t, a.ratio(50), 1.15)
		require.LessOrEqual(t, a.ratio(99), 1.4)
	})
}

func TestANodeKeepsOnlyAFewOfTheShortcutsThatItTries(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	w := newWorldwide(t, 2, 24, globe.New(2, globe.MaxSites).OneWay)
	shortcuts := 0
	for _, n := range w.nodes {
		chosen := 0
		for _, p := range n.proc.Graph.List(n.id).Peers {
			if p.Shortcut {
				chosen++
			}
		}
		require.LessOrEqual(t, chosen, survey.MaxShortcuts)
		shortcuts += chosen
	}
	require.Positive(t, shortcuts)
	for _, e := range w.edges {
		if e.shortcut && e.stands() {
			shortcuts--
		}
	}
	require.GreaterOrEqual(t, shortcuts, 0, "the connections of the other trials were closed")
}

func TestNodesOnOneSitePublishOnceAndTryNoShortcuts(t *testing.T) {
	w := newWorldwide(t, 1, 20, globe.New(1, 1).OneWay)
	w.run(time.Minute)
	require.Equal(t, 1, w.publications())
	require.False(t, slices.ContainsFunc(w.edges, func(e *edge) bool { return e.shortcut }))
}

// The malicious nodes have almost no latency between them, which attracts many paths. A large value has no second
// parent.
func TestFalseRoundTripsOnlyDelayChangesAndAreRoutedAround(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const nodes, liars, largeValue = 28, 4, 20_000 // such a value has no second parent
	seeds(t, 1, func(t *testing.T, seed uint64) {
		earth := globe.New(seed, globe.MaxSites)
		w := newWorldwide(t, seed, nodes, func(a, b int) time.Duration {
			if a < liars && b < liars {
				return ms
			}
			return earth.OneWay(a, b)
		})
		for _, liar := range w.nodes[:liars] {
			liar.dropsPushes = true
		}
		honest := upTo(liars, nodes)
		attacked := w.writeToEach(honest, largeValue)
		require.Greater(t, attacked.ratio(90), 1.5, "the lie has no effect")
		for began := w.Now(); w.Now() < began+time.Minute; {
			w.writeToEach(honest, largeValue)
		}
		later := w.writeToEach(honest, largeValue)
		t.Logf("p90 %.2f times the direct path's at first, and %.2f after a minute", attacked.ratio(90), later.ratio(90))
		require.Less(t, later.ratio(90), 1.25)
		for _, seen := range w.transitions() {
			require.Equal(t, liveness.Alive, seen.To)
		}
	})
}
