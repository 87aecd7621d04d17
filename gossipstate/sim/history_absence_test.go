package sim

// This file generates histories in which faults and changes of access occur while several nodes are away for long enough to be
// forgotten. They return with different parts of each key's past. In TestHistories such absences rarely overlap.

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// extraOperations holds sets of operations, of which a seed uses two besides absences.
var extraOperations = [][]string{
	{"toggle-writer", "toggle-writer"},
	{"toggle-writer", "toggle-writer"},
	{"toggle-writer", "toggle-writer"},
	{"retire", "grant"},
	{"revoke", "grant"},
	{"replace", "retire"},
	{"snapshot", "restore"},
	{"fill-disk", "free-disk"},
	{"power-cut-after", "stop"},
	{"clock-ahead", "clock-behind"},
	{"crash-loop", "pause"},
}

func TestLongAbsences(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 10), runAbsenceSeed) }

func runAbsenceSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	setup := historySetup{seed: seed, nodes: 4, authority: true, quota: 2 * denseKeys << rng.IntN(2)}
	if rng.IntN(4) == 0 {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	if rng.IntN(4) == 0 {
		setup.withoutTopic = []int{0}
	}
	g := generator{startRun(setup, nil), rng, 0}
	extra := slices.Concat(extraOperations[rng.IntN(len(extraOperations))], extraOperations[rng.IntN(len(extraOperations))])
	leaving := append([]string{"power-cut", "power-cut", "partition"}, extra...)
	returning := append([]string{"start", "heal", "partition"}, extra...)

	g.writeOnThreeMachines()
	for range 3 + rng.IntN(3) {
		g.doOneOf(leaving)
		g.writeOnThreeMachines()
	}
	g.do(operation{name: "wait", duration: day + day/3})
	for range 4 + rng.IntN(5) {
		g.doOneOf(returning)
		g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(17)})
		if rng.IntN(2) == 0 {
			g.writeOnThreeMachines()
		}
	}
	g.do(operation{name: "settle"})
	return g.result()
}

// writeOnThreeMachines writes some keys often and others rarely, so that many orders of writes occur in one history.
func (g *generator) writeOnThreeMachines() {
	for range 3 {
		n := g.machines[g.rng.IntN(len(g.machines))]
		for _, prefix := range []string{"", ruledPrefix} { // a rule would refuse a mixed batch as a whole
			o := operation{name: "write", nodes: []int{n.index}}
			for i := range denseKeys / 2 {
				key := fmt.Sprint(prefix, "k", i)
				if g.rng.IntN(2<<(i%3)) == 0 {
					o.changes = append(o.changes, keyChange{key: key, delete: g.rng.IntN(3) == 0 && g.hasKey(n, key)})
				}
			}
			if g.rng.IntN(10) == 0 {
				o.duration = time.Duration(1+g.rng.IntN(400)) * time.Second
			}
			g.do(o)
		}
		g.do(operation{name: "wait", duration: 8 * time.Millisecond << g.rng.IntN(11)})
	}
	g.dropTombstones()
}
