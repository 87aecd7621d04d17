package sim

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

var benchMembers = flag.Int("members", 32, "size of the networks of BenchmarkScenarios")

// scenario is a fault during which no healthy member may be declared dead, and after which a silent host must be.
type scenario struct {
	name   string
	config func(*Config)
	step   func(*ordeal) // runs every 10 s
	steps  int
	detect time.Duration // limit for the silent host
	quiet  bool          // no healthy member may even be suspected
}

func lan(c *Config)   { c.Latency, c.Jitter = time.Millisecond, time.Millisecond }
func lossy(c *Config) { c.Loss = 0.05 }

// wide gives a small network the long paths and the long background period of a large one.
func wide(c *Config) {
	c.Loss, c.Latency, c.Degree, c.Liveness.BeatBudget = 0.05, 200*time.Millisecond, 4, 64
}

var scenarios = []scenario{
	{"idle", lan, func(*ordeal) {}, 1, 6 * time.Second, true},
	{"loss", lossy, func(*ordeal) {}, 6, 7 * time.Second, true},
	{"heavy loss", func(c *Config) { c.Loss, c.Latency = 0.2, 200*time.Millisecond }, func(*ordeal) {}, 12, 20 * time.Second, false},
	{"periodic writes", lan, (*ordeal).writeBurst, 2, 6 * time.Second, true},
	{"large writes on a slow link", lan, (*ordeal).writeOverSlowLink, 4, 7 * time.Second, true},
	{"short pauses", lossy, func(o *ordeal) { o.freeze(3) }, 4, 20 * time.Second, false},
	{"long pause", lan, (*ordeal).pauseAll, 1, 20 * time.Second, true},
	{"partition", wide, (*ordeal).split, 6, 40 * time.Second, false},
	{"partition and new chains", func(c *Config) { wide(c); c.BeatLength = 120 }, (*ordeal).split, 6, 40 * time.Second, false},
	{"partition and restarts", wide, (*ordeal).splitAndRestart, 7, 40 * time.Second, false},
	{"rolling restart", lossy, (*ordeal).restart, 6, 20 * time.Second, true},
	{"join of an old network", func(c *Config) { c.BeatLength, c.Liveness.BeatBudget = 4096, 1024 }, (*ordeal).joinLate, 9, 20 * time.Second, true},
	{"false accusers", func(c *Config) { c.Liveness.Trusting, c.Latency = true, 200*time.Millisecond }, (*ordeal).slander, 1, 20 * time.Second, false},
	{"sudden overload", lan, (*ordeal).overload, 10, 7 * time.Second, true},
	{"starvation", lan, (*ordeal).starve, 14, 7 * time.Second, true},
}

// outcome is what a scenario has measured.
type outcome struct {
	detected    time.Duration // until the silent host was dead on all nodes
	suspicions  int           // of healthy members
	deaths      int           // of healthy members, counted for each observer
	accusations uint64        // lists published
}

func (c scenario) run(t tester, seed uint64, members int) outcome {
	w := healthy(t, members, func(cfg *Config) { cfg.Seed, cfg.BeatLength = seed, 600; c.config(cfg) })
	o := &ordeal{sightings: w.sighted()}
	o.watch(w.Sim.within(time.Second))
	for i := range c.steps {
		end := o.Now() + 10*time.Second
		o.steps = i
		c.step(o)
		o.watch(end - o.Now())
	}
	victim := min(4, members-1)
	o.ill[victim] = true
	o.Vanish(victim)
	took, _, err := o.runUntil(time.Minute, func() bool {
		for _, n := range o.nodes {
			if n.proc != nil && n.proc.Live.Status(o.nodes[victim].id) != liveness.Dead {
				return false
			}
		}
		return true
	})
	require.NoError(t, err)
	o.watch(time.Millisecond)
	return outcome{took, o.episodes, len(o.dead), o.Total().Accusations}
}

func TestScenariosDetectOnlyTheSilentHost(t *testing.T) {
	t.Parallel()
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			got := c.run(t, 1, 12)
			require.Zero(t, got.deaths)
			if c.quiet {
				require.Zero(t, got.suspicions)
			}
			require.LessOrEqual(t, got.detected, c.detect)
		})
	}
}

// BenchmarkScenarios reports means over one network for each iteration, starting at -seed.
func BenchmarkScenarios(b *testing.B) {
	for _, c := range scenarios {
		b.Run(c.name, func(b *testing.B) {
			sums := map[string]float64{}
			for seed := *benchSeed; b.Loop(); seed++ {
				got := c.run(b, seed, *benchMembers)
				sums["s-to-dead"] += got.detected.Seconds()
				sums["false-suspicions"] += float64(got.suspicions)
				sums["false-deaths"] += float64(got.deaths)
				sums["accusations"] += float64(got.accusations)
			}
			for unit, sum := range sums {
				b.ReportMetric(sum/float64(b.N), unit)
			}
		})
	}
}

// shareCore gives every node one part in n of a core.
func (o *ordeal) shareCore(n time.Duration) {
	for node := range o.nodes {
		o.setCPU(node, cpuModel{Event: n * 30 * time.Microsecond, Signature: n * 60 * time.Microsecond, Entry: n * 10 * time.Microsecond})
	}
}

// writeBurst makes every node write ten keys within a second, on a core of its own.
func (o *ordeal) writeBurst() {
	o.shareCore(1)
	o.writeRounds(10)
}

func (o *ordeal) writeRounds(rounds int) {
	for i := range rounds {
		for node := range o.nodes {
			o.set(node, fmt.Sprint("~/key/", i), o.Now().String())
		}
		o.watch(55 * time.Millisecond)
	}
}

// overload makes all nodes of a slow but idle network start to write at once.
func (o *ordeal) overload() {
	switch o.steps {
	case 0:
		o.shareCore(600)
		o.writeRounds(20)
	case 3:
		o.shareCore(1)
	}
}

// starve leaves the nodes too little CPU time even for their beats, for 40 s.
func (o *ordeal) starve() {
	switch o.steps {
	case 0:
		o.shareCore(5000)
	case 4:
		o.shareCore(1)
	}
}

// pauseAll suspends the machine of all nodes. They resume one after the other.
func (o *ordeal) pauseAll() {
	for node := range o.nodes {
		o.freezeNode(node, 8*time.Second+o.Sim.within(500*time.Millisecond))
	}
}

// split separates a quarter of the nodes for 20 s. Each side stays connected if its links allow that; a member that an observer cannot
// reach may be declared dead.
func (o *ordeal) split() {
	switch o.steps {
	case 0:
		o.Partition(upTo(o.members()/2, o.members()*3/4))
		o.excused = map[[2]int]bool{}
		for _, by := range o.nodes {
			for _, m := range o.nodes {
				o.excused[[2]int{by.index, m.index}] = !o.path(by, m)
			}
		}
	case 2:
		o.Heal()
	case 4:
		o.excused = nil
	}
}

// splitAndRestart is split with two nodes that miss the healing. One of them loses its disk.
func (o *ordeal) splitAndRestart() {
	o.split()
	for node := range 2 {
		switch o.steps {
		case 2:
			o.ill[node] = true
			o.Kill(node)
		case 4:
			o.ill[node] = false
			o.Restart(node, node == 0)
		}
	}
}

// joinLate moves all chains far ahead, so that a first beat is expensive to verify, and then gives three nodes new disks.
func (o *ordeal) joinLate() {
	switch o.steps {
	case 0:
		for _, n := range o.nodes {
			n.proc.Me.T0 = n.proc.Me.T0.Add(-3500 * n.proc.Me.Interval)
		}
	case 3:
		for node := range 3 {
			o.Restart(node, true)
		}
	}
}

func (o *ordeal) slander() {
	for node := range liveness.MaxQuorum {
		o.accuseFalsely(node)
	}
}
