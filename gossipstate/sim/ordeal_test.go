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

// The failure detector under faults, a virtual minute at a time: -benchtime 60x is an hour, ns/op the time that a minute takes.
// Nobody who is well may die; the metrics say how many are suspected, and what it costs. Another -seed is another network.
//
// Each member holds a row for each other one, so that 10,000 of them would take 250 GB. Of so many nodes 100 are members, and
// suffer the faults; the others follow, and carry accusations and refutations.
//
// Chains are of one strand unless a case says otherwise, so that an hour of faults has all of them renewed.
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
			{"a liar", asIs, func(o *ordeal) { o.Slander(n / 2) }},
			{"old beats", asIs, func(o *ordeal) { o.ReplayBeats(n / 2) }},
			{"a partition", asIs, (*ordeal).divide},
			{"late starts", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).missTheHealing},
			// Chains of a minute: all are renewed while the network is cut, so that neither side can check the other's beats after it.
			{"new chains", func(c *Config) { c.Loss, c.Latency, c.BeatLength = 0.05, 200*time.Millisecond, 150 }, (*ordeal).divide},
			{"all faults", func(c *Config) { c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).everything},
			{"long chains", func(c *Config) { longChains(c); c.Loss, c.Latency = 0.05, 200*time.Millisecond }, (*ordeal).everything},
			// The minutes of a liar take longest to simulate.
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
				o.requireHealthyLive() // not sooner: a run of hours is to show all that goes wrong in it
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

// A machine falls silent in a network in which nothing else happens: that is found no later among many than among few.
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

// ordeal is what happens to a network under test. The first nodes freeze, the last ones restart.
type ordeal struct {
	*sightings
	frozen   int // how many freeze, the first ones
	restarts int
	renewals int
	down     int   // that is about to start again; 0: none
	anew     []int // that started again since just before the last cut
	steps    int   // of 10 s
}

func (o *ordeal) requireHealthyLive() {
	for _, seen := range o.dead {
		require.Less(o.t, seen.Member, o.frozen, "%+v; %s", seen, o.seed())
	}
}

// longChains has chains as long as those of a real node.
func longChains(c *Config) { c.BeatLength = c.Liveness.ChainLength(rand.New(rand.NewPCG(c.Seed, 0))) }

// renew has one member after the other renew its chain, as often as in a network that has run for long: else none would in a run
// that is shorter than a chain.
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
		o.Freeze(node, 4*time.Second)
	}
}

// divide cuts a tenth of the nodes off for 20 s of every minute.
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
	case 4: // Beats of the others reach everybody within three seconds, who may have been frozen for four: until then they are dead.
		o.checkTogether()
		o.apart = nil
	}
	o.steps++
}

// missTheHealing is divide, with a twentieth of the nodes killed before they have heard all about the healing, and started again 10 s
// later. Every other one loses its store.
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

// checkTogether checks that nobody on one side of a healed cut is dead to anybody on the other. Who started again meanwhile may be:
// syncs tell it, among hundreds of other changes, which took 12 s once, with 5 % of all packets lost.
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

// everything is a twentieth that freezes, restarts and old beats all the time; and in turn a minute in which a fifth of all
// packets is lost, one with a partition, and one with a liar.
func (o *ordeal) everything() {
	n := o.members()
	o.freeze(n / 20)
	o.restart()
	o.ReplayBeats(n / 4)
	o.cfg.Loss, o.nodes[n/3].slanders = 0.05, false
	switch o.steps / 6 % 3 {
	case 0:
		o.cfg.Loss = 0.2
		o.steps++
	case 1:
		o.divide()
	case 2:
		o.Slander(n / 3)
		o.steps++
	}
}

// restart kills one node after the other, every other time, and starts it again the time after.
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
