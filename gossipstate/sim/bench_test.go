package sim

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// started returns a network of n nodes that all know each other.
func started(b *testing.B, n int) *world {
	w := newWorld(b, DefaultConfig(1, n))
	w.start()
	w.run(5 * time.Second)
	w.resetSpread()
	return w
}

// BenchmarkSpread spreads one write to all nodes. It reports the most hops, the redundant arrivals per useful one, and
// the virtual time.
func BenchmarkSpread(b *testing.B) {
	for _, n := range []int{10, 100} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := started(b, n)
			before, writes := w.Total(), 0
			var total time.Duration
			b.ReportAllocs()
			for b.Loop() {
				value := fmt.Sprint(writes)
				w.set(writes%n, "key", value)
				total += w.within(5*time.Second, func() bool {
					for i := range n {
						if v, _ := w.Get(i, "key", 0); v != value {
							return false
						}
					}
					return true
				}, "the value on all nodes")
				writes++
			}
			spread, after := w.currentSpread(), w.Total()
			b.ReportMetric(float64(total.Milliseconds())/float64(writes), "virtual-ms/write")
			b.ReportMetric(float64(spread.MaxHops), "max-hops")
			b.ReportMetric(float64(spread.Hops)/float64(spread.First), "mean-hops")
			b.ReportMetric(float64(spread.Redundant)/float64(spread.First), "redundant/first")
			b.ReportMetric(float64(after.PushBytes-before.PushBytes)/float64(writes*n), "push-B/node")
		})
	}
}

// BenchmarkHeal measures convergence after a partition into two halves, in each of which a tenth of the nodes has
// written.
func BenchmarkHeal(b *testing.B) {
	for _, n := range []int{10, 100} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := started(b, n)
			var total time.Duration
			var bytes uint64
			heals := 0
			for b.Loop() {
				w.Partition(upTo(0, n/2))
				for i := 0; i < n; i += 10 {
					w.set(i, fmt.Sprint("key/", i), fmt.Sprint(heals))
				}
				w.run(10 * time.Second)
				before := w.Total()
				w.Heal()
				total += w.converge(2)
				after := w.Total()
				bytes += (after.Bytes() - after.BeatBytes) - (before.Bytes() - before.BeatBytes)
				heals++
				w.run(10 * time.Second)
			}
			b.ReportMetric(total.Seconds()/float64(heals), "virtual-s/heal")
			b.ReportMetric(total.Seconds()/float64(heals)/w.cfg.AntiEntropy.Seconds(), "rounds/heal")
			b.ReportMetric(float64(bytes)/float64(heals*n), "B/node")
		})
	}
}

// BenchmarkHourApart partitions two halves of 25 nodes for an hour, while they write and delete.
func BenchmarkHourApart(b *testing.B) {
	const n = 50
	for b.Loop() {
		w := healthy(b, n, func(c *Config) { c.BeatLength = 0xfff })
		w.set(0, "shape", "before")
		w.converge(1)
		w.Partition(upTo(0, n/2))
		w.del(0, "shape")
		for node := range n {
			w.set(node, "color", fmt.Sprint(node))
			w.run(time.Hour / n)
		}
		w.Heal()
		b.ReportMetric(w.converge(2).Seconds(), "virtual-s/heal")
	}
}

// BenchmarkIdleSecond runs an idle network one virtual second at a time, to measure the cost of the protocol and of the
// simulator.
func BenchmarkIdleSecond(b *testing.B) {
	for _, n := range []int{10, 100} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := started(b, n)
			before, seconds := w.Total(), 0
			b.ReportAllocs()
			for b.Loop() {
				w.run(time.Second)
				seconds++
			}
			after := w.Total()
			per := float64(seconds * n)
			b.ReportMetric(float64(after.BeatBytes-before.BeatBytes)/per, "beat-B/s/node")
			b.ReportMetric(float64(after.SyncBytes-before.SyncBytes)/per, "sync-B/s/node")
			b.ReportMetric(float64(after.RumorBytes-before.RumorBytes)/per, "rumor-B/s/node")
		})
	}
}

// BenchmarkNetwork starts n nodes, makes one write, and reports the virtual time and bytes until all converge. With
// 1,000 nodes or more, 100 are members and the rest are followers. The invariants are checked as in the tests.
func BenchmarkNetwork(b *testing.B) {
	for _, n := range []int{128, 1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				runNetwork(b, n)
			}
		})
	}
}

func runNetwork(b *testing.B, n int) {
	cfg := DefaultConfig(1, n)
	cfg.BeatLength = 200
	if n >= 1000 {
		cfg.Followers = n - 100
	}
	w := newWorld(b, cfg)
	began := time.Now()
	joined := w.within(time.Minute, func() bool {
		return w.published(0) && len(w.Members(0)) == w.members() && w.Converged()
	}, "all know all members")
	w.run(5 * time.Second)
	w.resetSpread()
	before := w.Total()
	w.set(0, "color", "teal")
	spread := w.within(20*time.Second, w.Converged, "all have the write")
	after, rumor := w.Total(), w.currentSpread()
	if w.Now() < time.Minute {
		w.run(time.Minute - w.Now())
	}
	b.ReportMetric(joined.Seconds(), "virtual-s/join")
	b.ReportMetric(float64(before.Bytes())/float64(n), "join-B/node")
	b.ReportMetric(spread.Seconds()*1000, "virtual-ms/write")
	b.ReportMetric(spread.Seconds()/cfg.AntiEntropy.Seconds(), "rounds/write")
	b.ReportMetric(float64(after.Bytes()-before.Bytes())/float64(n), "write-B/node")
	b.ReportMetric(float64(rumor.Redundant)/float64(max(1, rumor.First)), "redundant/first")
	b.ReportMetric(float64(w.Events())/time.Since(began).Seconds(), "events/s")
}

// liveMB returns the size of the live heap, in MiB.
func liveMB() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// BenchmarkMembers runs the first minute of a network in which all n nodes are members, up to the simulator's practical
// limit.
func BenchmarkMembers(b *testing.B) {
	for _, n := range []int{100, 300, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				cfg := DefaultConfig(1, n)
				if n >= 1000 {
					cfg.Tick = 250 * time.Millisecond
				}
				w := newWorld(b, cfg)
				joined := w.within(time.Minute, func() bool { return w.Converged() && w.Count(0, liveness.Alive) == n }, "all know all members")
				live := liveMB()
				w.run(time.Minute - joined)
				for i := range n {
					require.Equal(b, n, w.Count(i, liveness.Alive), "node %d; %s", i, w.seed())
				}
				total := w.Total()
				b.ReportMetric(max(live, liveMB()), "live-MB")
				b.ReportMetric(joined.Seconds(), "virtual-s/join")
				b.ReportMetric(float64(total.Bytes())/float64(n)/60, "B/s/node")
				b.ReportMetric(float64(w.Events()), "events")
			}
		})
	}
}

// BenchmarkJoin adds a node to 50 nodes that hold 10,000 keys. There are no rumors, and its streams break every few
// update frames.
func BenchmarkJoin(b *testing.B) {
	for _, every := range []int{0, 2, 3, 5} {
		b.Run(fmt.Sprint("break every ", every), func(b *testing.B) {
			var j joined
			for b.Loop() {
				j = join(b, 50, 10_000, every)
				requireSentOnce(b, every, 10_000, j)
			}
			b.ReportMetric(j.took.Seconds(), "virtual-s/join")
			b.ReportMetric(float64(j.breaks), "breaks")
			b.ReportMetric(float64(j.repeats)/float64(j.entries), "repeats/entry")
			b.ReportMetric(float64(j.twice), "sent-again")
			b.ReportMetric(float64(j.parts), "parts-again")
		})
	}
}

// BenchmarkChurn replaces every node by a new identity five times in ten minutes; see churn.
func BenchmarkChurn(b *testing.B) {
	for _, n := range []int{60, 200} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				churn(b, n)
			}
		})
	}
}
