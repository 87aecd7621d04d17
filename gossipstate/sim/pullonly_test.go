package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// settledNetwork returns a network whose nodes have known each other for a while. Without rumors, it corresponds to real nodes in pull mode.
func settledNetwork(t tester, noRumors bool, cfg Config) *world {
	cfg.NoRumors = noRumors
	w := newWorld(t, cfg)
	w.run(cfg.StartSpread)
	w.within(time.Minute, w.Converged, "all nodes know each other")
	w.run(30 * time.Second)
	return w
}

// deadEverywhere runs until all running nodes consider one member dead, and returns how long that took.
func (w *world) deadEverywhere() time.Duration {
	return w.within(30*time.Second, func() bool {
		for i := range w.nodes {
			if w.Up(i) && w.Count(i, liveness.Dead) != 1 {
				return false
			}
		}
		return true
	}, "one member is dead everywhere")
}

// Without rumors, the digest of a renewed beat chain spreads slowly, and distant nodes cannot verify its beats until it arrives.
func TestWithoutRumorsOnlyFailedMembersAreSuspected(t *testing.T) {
	seeds(t, 2, func(t *testing.T, seed uint64) {
		cfg := small(seed, large(40))
		cfg.BeatLength = 140 // renewed every 53 s
		w := settledNetwork(t, true, cfg)
		s := w.sighted(0)
		s.watch(time.Minute)
		w.Vanish(0)
		w.deadEverywhere()
		s.watch(10 * time.Second)
		require.Empty(t, s.reasons, w.seed())
		for i := 1; i <= 3; i++ {
			w.freezeNode(i, 4*time.Second)
			s.watch(10 * time.Second)
		}
		require.Empty(t, s.dead, w.seed())
		require.Zero(t, w.Total().Rumors)
	})
}

// The cost of pull mode in time, and its effect on the traffic of ten writes per second.
func BenchmarkPullMode(b *testing.B) {
	const nodes, writes = 100, 20
	for _, pull := range []bool{false, true} {
		b.Run(fmt.Sprint("pull=", pull), func(b *testing.B) {
			for b.Loop() {
				w := settledNetwork(b, pull, DefaultConfig(1, nodes))
				s := w.sighted(0)
				var spread time.Duration
				for i := range writes {
					w.set(i, fmt.Sprint("key/", i), "value")
					spread += w.within(time.Minute, w.Converged, "all have the write")
					s.watch(2 * time.Second)
				}
				before := w.Total()
				for i := range 200 {
					w.set(1, "counter", fmt.Sprint(i))
					s.watch(100 * time.Millisecond)
				}
				after := w.Total()
				w.Vanish(0)
				b.ReportMetric(w.deadEverywhere().Seconds(), "virtual-s/verdict")
				s.watch(10 * time.Second)
				b.ReportMetric(spread.Seconds()/writes, "virtual-s/write")
				b.ReportMetric(float64(after.Bytes()-before.Bytes())/nodes/20, "B/s/node")
				b.ReportMetric(float64(s.episodes), "false-suspicions")
			}
		})
	}
}
