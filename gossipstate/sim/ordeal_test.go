package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

var benchSeed = flag.Uint64("seed", 1, "of the networks of the benchmarks of the failure detector")

// BenchmarkLiveness runs the failure detector under faults, one virtual minute per iteration, so -benchtime 60x is an
// hour. No healthy member may be declared dead. The metrics report false suspicions and costs. -seed selects another
// network.
//
// Each member holds a row for every other one, so 10,000 members would take 250 GB. At that size only 100 nodes are
// members and suffer the faults. The rest are followers, which carry accusations and refutations.
//
// Unless a case says otherwise, chains have one strand, so that all are renewed within an hour.
func BenchmarkLiveness(b *testing.B) {
	for _, size := range []struct{ nodes, members int }{{32, 32}, {128, 128}, {200, 200}, {1000, 1000}, {10_000, 100}} {
		n := size.members
		for _, c := range []struct {
			name   string
			change func(*Config)
			faults func(*ordeal)
		}{
			{"quiet", longChains, (*ordeal).renew},
			{"loss 5%", func(c *Config) { c.Loss = 0.05 }, nil},
			{"loss 20%", func(c *Config) { c.Loss, c.Latency = 0.2, 200*time.Millisecond }, nil},
			{"5 freeze", func(c *Config) { c.Loss = 0.05 }, func(o *ordeal) { o.freeze(5) }},
			{"restarts", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, func(o *ordeal) {
				o.freeze(n / 20)
				o.restart()
			}},
			{"a liar", asIs, func(o *ordeal) { o.accuseFalsely(n / 2) }},
			{"old beats", asIs, func(o *ordeal) { o.replayBeats(n / 2) }},
			{"a partition", asIs, (*ordeal).divide},
			{"late starts", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).missTheHealing},
			// Chains last a minute, so all are renewed during the partition, and neither side can then verify the
			// other's beats.
			{"new chains", func(c *Config) { c.Loss, c.Latency, c.BeatLength = 0.05, 200*time.Millisecond, 150 }, (*ordeal).divide},
			{"all faults", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).everything},
			{"long chains", func(c *Config) { longChains(c); c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).everything},
			// Minutes with a false accuser are the slowest to simulate.
			{"seldom a liar", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, func(o *ordeal) {
				minute := o.steps / 6
				o.everything()
				if minute%12 != 2 {
					o.nodes[n/3].slanders = false
				}
			}},
		} {
			b.Run(fmt.Sprintf("%d, %s", size.nodes, c.name), func(b *testing.B) {
				w := healthy(b, size.nodes, func(cfg *Config) {
					cfg.Seed, cfg.BeatLength, cfg.Followers = *benchSeed, 0xfff, size.nodes-n
					c.change(cfg)
				})
				o := &ordeal{sightings: w.sighted()}
				before, minutes := w.Total(), 0
				for b.Loop() {
					for range 6 {
						if c.faults != nil {
							c.faults(o)
						}
						o.watch(10 * time.Second)
					}
					minutes++
					b.Logf("minute %d: %d suspicions and %d deaths so far", minutes, o.episodes, len(o.dead))
				}
				o.requireHealthyLive() // check only at the end, so that a long run reports all its failures
				after := w.Total()
				hours, seconds := float64(n*minutes)/60, float64(size.nodes*minutes)*60
				b.ReportMetric(float64(o.episodes)/hours, "suspicions/node-h")
				b.ReportMetric(float64(o.views)/hours, "seen/node-h")
				b.ReportMetric(float64(len(o.dead)), "dead-that-froze")
				b.ReportMetric(float64(after.BeatBytes-before.BeatBytes)/seconds, "beat-B/s/node")
				b.ReportMetric(float64(after.RumorBytes-before.RumorBytes)/seconds, "rumor-B/s/node")
				b.ReportMetric(float64(after.Bytes()-before.Bytes())/seconds, "B/s/node")
			})
		}
	}
}

// BenchmarkSilence silences one machine in an idle network. Detection should take no longer in a large network than in
// a small one.
func BenchmarkSilence(b *testing.B) {
	for _, n := range []int{128, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := healthy(b, n, func(cfg *Config) { cfg.Seed, cfg.BeatLength = *benchSeed, 0xfff })
			s := w.sighted()
			var suspect, dead time.Duration
			for node := 0; b.Loop(); node++ {
				at := w.Now()
				s.ill[node] = true
				w.Vanish(node)
				s.watch(10 * time.Second)
				s.requireDead(node, at, 10*time.Second, 10*time.Second)
				s.requireNobodyDied()
				suspect, dead = max(suspect, s.last[node][liveness.Suspect]-at), max(dead, s.last[node][liveness.Dead]-at)
			}
			b.ReportMetric(suspect.Seconds(), "virtual-s-suspect-max")
			b.ReportMetric(dead.Seconds(), "virtual-s-dead-max")
		})
	}
}

// ordeal injects faults into a network. The first nodes freeze, and the last ones restart.
type ordeal struct {
	*sightings
	frozen   int // number of nodes that freeze
	restarts int
	renewals int
	down     int   // the node that restarts next, or 0
	anew     []int // the nodes that have restarted since just before the last partition
	steps    int   // number of 10 s steps so far
}

func (o *ordeal) requireHealthyLive() {
	for _, seen := range o.dead {
		require.Less(o.t, seen.Member, o.frozen, "%+v; %s", seen, o.seed())
	}
}

// longChains sets the chain length of a real node.
func longChains(c *Config) { c.BeatLength = c.Liveness.ChainLength(rand.New(rand.NewPCG(c.Seed, 0))) }

// renew makes the members renew their chains in turn, at the rate of a long-running network. Otherwise none would in a
// run that is shorter than a chain.
func (o *ordeal) renew() {
	o.steps++
	life := time.Duration(o.cfg.BeatLength) * o.cfg.Liveness.BeatInterval
	for due := int(time.Duration(o.steps*o.members()) * 10 * time.Second / life); o.renewals < due; o.renewals++ {
		p := o.nodes[o.renewals%o.members()].proc
		p.RenewBeats(o.now())
	}
}

// freeze stops the first n nodes for 4 s.
func (o *ordeal) freeze(n int) {
	o.frozen = n
	for node := range n {
		o.freezeNode(node, 4*time.Second)
	}
}

// divide partitions a tenth of the nodes from the rest for 20 s of every minute.
func (o *ordeal) divide() {
	n := o.members()
	switch o.steps % 6 {
	case 0:
		o.anew = nil
	case 1:
		o.apart = upTo(n/2, n/2+n/10)
		o.Partition(o.apart)
	case 3:
		o.Heal()
	case 4: // Beats take up to 3 s to reach all nodes, which may also be frozen for 4 s, so check no earlier.
		o.checkTogether()
		o.apart = nil
	}
	o.steps++
}

// missTheHealing is like divide, but also kills a twentieth of the nodes before they have caught up with the healing,
// and restarts them 10 s later. Every second one loses its store.
func (o *ordeal) missTheHealing() {
	n := o.members()
	for _, node := range upTo(n-n/20, n) {
		switch o.steps % 6 {
		case 4:
			o.ill[node] = true
			o.Kill(node)
		case 5:
			o.ill[node] = false
			o.Restart(node, node%2 == 0)
		}
	}
	o.divide()
}

// checkTogether checks that, after a partition has healed, no node lists a member of the other side as dead. It exempts
// restarted nodes, whose status spreads by syncs among hundreds of other changes. That once took 12 s at 5 % loss.
func (o *ordeal) checkTogether() {
	fit := func(node int) bool { return o.Up(node) && !slices.Contains(o.anew, node) }
	notDead := func(member, to int) {
		if o.nodes[to].proc.Live.Status(o.nodes[member].id) == liveness.Dead {
			o.t.Errorf("%d is dead to %d, ten seconds after the cut was healed; %s", member, to, o.seed())
		}
	}
	for node := range o.members() {
		if !fit(node) || slices.Contains(o.apart, node) {
			continue
		}
		for _, other := range o.apart {
			if fit(other) {
				notDead(node, other)
				notDead(other, node)
			}
		}
	}
}

// everything combines all faults. Throughout, a twentieth of the nodes freeze, nodes restart, and old beats are
// replayed. In addition, the minutes cycle through 20 % packet loss, a partition, and a false accuser.
func (o *ordeal) everything() {
	n := o.members()
	o.freeze(n / 20)
	o.restart()
	o.replayBeats(n / 4)
	o.cfg.Loss, o.nodes[n/3].slanders = 0.05, false
	switch o.steps / 6 % 3 {
	case 0:
		o.cfg.Loss = 0.2
		o.steps++
	case 1:
		o.divide()
	case 2:
		o.accuseFalsely(n / 3)
		o.steps++
	}
}

// restart alternates between killing the next node and starting it again.
func (o *ordeal) restart() {
	if o.down != 0 {
		o.Restart(o.down, o.restarts%2 == 0)
		o.anew = append(o.anew, o.down)
		o.ill[o.down], o.down = false, 0
		return
	}
	o.down = o.members() - 1 - o.restarts%(o.members()/2)
	o.restarts++
	o.ill[o.down] = true
	o.Kill(o.down)
}
