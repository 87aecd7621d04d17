package sim

// This file generates histories with only ordinary faults: partitions, crashes, reboots, long absences and heavy deleting, also of owned keys. No disk
// is lost and no access changes, so they run under the strict checks.

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ordinaryFaultsPerHistory = 20

var ordinaryFaults = slices.Concat(absences, []string{"partition", "power-cut", "power-cut-after", "stop", "start"})

func TestOrdinaryFaults(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 30), runOrdinarySeed) }

func runOrdinarySeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	g := generator{startRun(drawOrdinarySetup(seed, rng), nil), rng, 0}
	faults := ordinaryFaults
	absence := operation{name: "wait", duration: day + day/4} // absent nodes are forgotten
	switch rng.IntN(4) {
	case 0:
		faults = slices.Concat(faults, []string{"crash-loop", "pause"})
	case 1:
		absence = operation{name: "outage", duration: 40 * 24 * time.Hour} // longer than tombstones and quarantines last
	}

	g.writeDensely(6)
	absenceAt := rng.IntN(ordinaryFaultsPerHistory)
	for i := range ordinaryFaultsPerHistory {
		g.doOneOf(faults)
		g.do(operation{name: "wait", duration: 4 * time.Millisecond << rng.IntN(13)})
		for range 1 + rng.IntN(3) {
			g.do(g.drawDenseWrite())
			g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(12)})
		}
		if i%4 == 0 {
			g.do(operation{name: "report", nodes: []int{g.machines[i/4%len(g.machines)].index}, count: 40})
		}
		g.dropTombstones()
		if i == absenceAt {
			g.do(absence)
		}
	}
	g.do(operation{name: "settle"})
	return g.result()
}

func drawOrdinarySetup(seed uint64, rng *rand.Rand) historySetup {
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: rng.IntN(2) == 0, strict: true}
	if rng.IntN(5) > 0 {
		setup.quota = 2 * denseKeys << rng.IntN(2)
	}
	if rng.IntN(3) == 0 {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	return setup
}
