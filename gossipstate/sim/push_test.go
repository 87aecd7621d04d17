package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// writeInTurn makes the nodes write new keys in turn. It returns, sorted, the time that each key took to reach all of
// them.
func (w *world) writeInTurn(nodes []int, perSecond int, length time.Duration) (delays []time.Duration) {
	type write struct {
		owner *node
		held  wire.Version
		at    time.Duration
	}
	var open []write
	began := w.Now()
	step := func() {
		w.run(min(time.Millisecond, time.Second/time.Duration(perSecond)))
		open = slices.DeleteFunc(open, func(c write) bool {
			for _, i := range nodes {
				if item, _ := w.nodes[i].proc.topic[mainTopic].State.Item(c.owner.id); item.Version < c.held {
					return false
				}
			}
			delays = append(delays, w.Now()-c.at)
			return true
		})
	}
	for i := range int(length.Seconds()) * perSecond {
		n := w.nodes[nodes[i*7%len(nodes)]]
		w.set(n.index, fmt.Sprint("key/", w.writes), "a value of 20 bytes.")
		item, _ := n.proc.topic[mainTopic].State.Item(n.id)
		open = append(open, write{n, item.Version, w.Now()})
		for w.Now() < began+time.Duration(i+1)*time.Second/time.Duration(perSecond) {
			step()
		}
	}
	for end := w.Now() + time.Minute; len(open) > 0; step() {
		require.Less(w.t, w.Now(), end, "changes do not arrive: %s", w.seed())
	}
	slices.Sort(delays)
	return delays
}

// spreadCase is a condition under which all nodes write in turn.
type spreadCase struct {
	name      string
	perSecond int
	network   func(*world) // before the nodes start; may be nil
	fault     func(*world) // after the trees have formed; may be nil. Node 0 does not write from then on.

	median, p99 time.Duration // limits for 32 nodes; the case is only a benchmark if they are 0
	bytes       uint64        // for each change and node
}

// regions puts the nodes into three regions that are 40 ms apart.
func regions(w *world) {
	for _, e := range w.edges {
		if e.nodes[0].index%3 != e.nodes[1].index%3 {
			e.latency = 40 * time.Millisecond
		}
	}
}

const ms = time.Millisecond

func freezeFirst(w *world) { w.freezeNode(0, time.Minute) }

// twoCores gives each node its part of two cores.
func twoCores(w *world) {
	n := time.Duration(len(w.nodes) / 2)
	for i := range w.nodes {
		w.setCPU(i, cpuModel{Event: n * 30 * time.Microsecond, Signature: n * 60 * time.Microsecond, Entry: n * 10 * time.Microsecond})
	}
}

// envelope is the size of the sequence number and the signature that subscribers need.
const envelope = 8 + 64

// twoCopies is the limit for a change that comes from two parents.
const twoCopies = 2 * (250 + envelope)

var spreadCases = []spreadCase{
	{name: "lone and frozen node", perSecond: 1, fault: freezeFirst},
	{name: "lone and three regions", perSecond: 1, network: regions},
	{"occasional writers", 25, nil, nil, 10 * ms, 15 * ms, twoCopies},
	{"occasional writers and frozen node", 25, nil, freezeFirst, 15 * ms, 600 * ms, 700 + envelope},
	{"lan", 100, nil, nil, 8 * ms, 10 * ms, twoCopies},
	{"frozen node", 100, nil, freezeFirst, 8 * ms, 300 * ms, twoCopies},
	{"killed node", 100, nil, func(w *world) { w.Kill(0) }, 8 * ms, 300 * ms, twoCopies},
	{"slow node", 100, nil, func(w *world) { w.setCPU(0, cpuModel{Signature: 20 * ms}) }, 8 * ms, 300 * ms, twoCopies},
	{"three regions", 100, regions, nil, 60 * ms, 100 * ms, twoCopies},
	{"loss", 100, func(w *world) { w.cfg.Loss = 0.05 }, nil, 50 * ms, 150 * ms, twoCopies},
	{name: "two cores at 25", perSecond: 25, fault: twoCores},
	{name: "two cores at 100", perSecond: 100, fault: twoCores},
	{name: "two cores at 400", perSecond: 400, fault: twoCores},
	{name: "two cores at 1600", perSecond: 1600, fault: twoCores},
}

func (c spreadCase) run(t tester, seed uint64, nodes int) (median, p99 time.Duration, bytes uint64) {
	cfg := small(seed, nodes)
	lan(&cfg)
	w := newWorld(t, cfg)
	if c.network != nil {
		c.network(w)
	}
	w.start()
	w.awaitTrees()
	w.writeInTurn(upTo(0, nodes), min(c.perSecond, 100), 2*time.Second)
	if c.fault != nil {
		c.fault(w)
	}
	before := w.Total()
	delays := w.writeInTurn(upTo(1, nodes), c.perSecond, 3*time.Second)
	after := w.Total()
	return delays[len(delays)/2], delays[len(delays)*99/100], (after.Bytes() - before.Bytes()) / uint64(len(delays)*nodes)
}

func TestChangesOfABusyTopicSpreadQuicklyInFewBytes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, c := range spreadCases {
		if c.median == 0 {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			networks := 1
			if c.perSecond < 100 { // the p99 of so few changes is the slowest one, which varies by a factor of three
				networks = 8
			}
			var sumOfP99 time.Duration
			for i := range networks {
				median, p99, bytes := c.run(t, uint64(7+i), 32)
				require.LessOrEqual(t, median, c.median)
				require.LessOrEqual(t, bytes, c.bytes)
				sumOfP99 += p99
			}
			require.LessOrEqual(t, sumOfP99/time.Duration(networks), c.p99)
		})
	}
}

// BenchmarkSpreading reports means over one network for each iteration, starting at -seed. Delays are in virtual time.
func BenchmarkSpreading(b *testing.B) {
	for _, c := range spreadCases {
		b.Run(c.name, func(b *testing.B) {
			sums := map[string]float64{}
			for seed := *benchSeed; b.Loop(); seed++ {
				median, p99, bytes := c.run(b, seed, *benchMembers)
				sums["median-ms"] += median.Seconds() * 1000
				sums["p99-ms"] += p99.Seconds() * 1000
				sums["B/change/node"] += float64(bytes)
			}
			for unit, sum := range sums {
				b.ReportMetric(sum/float64(b.N), unit)
			}
		})
	}
}
