package sim

// This file generates short histories from only a few kinds of faults. Those then overlap in nearly every history, while
// TestHistories spends most of its time on faults that do not affect each other.

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const focusedOperations = 24

// focuses lists the sets of operations, of which a seed uses one together with absences.
var focuses = [][]string{
	{"revoke", "revoke", "grant", "grant", "retire"},
	{"toggle-writer", "toggle-writer", "retire", "grant", "replace"},
	{"snapshot", "restore", "restore", "crash-loop"},
	{"snapshot", "restore", "retire", "grant", "grant"},
	{"fill-disk", "free-disk", "power-cut-after", "retire", "grant", "start"},
	{"clock-ahead", "clock-behind", "pause", "loss", "replace"},
}

var absences = []string{"partition", "heal", "power-cut", "start", "start"}

func TestFocusedFaults(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 20), runFocusedSeed) }

func runFocusedSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: true, quota: 2 * denseKeys}
	if rng.IntN(2) == 0 {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	g := generator{startRun(setup, nil), rng, 0}
	names := slices.Concat(focuses[seed%uint64(len(focuses))], absences)

	g.writeDensely(8)
	for range focusedOperations {
		g.doOneOf(names)
		g.do(operation{name: "wait", duration: drawWait(rng)})
		g.do(g.drawDenseWrite())
		g.dropTombstones()
		g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(13)})
	}
	g.do(operation{name: "settle"})
	return g.result()
}

// dropTombstones fills the quota of a random machine for a moment, so that it drops all tombstones that hide nothing.
func (g *generator) dropTombstones() {
	if n := g.machines[g.rng.IntN(len(g.machines))]; g.rng.IntN(2) == 0 {
		for range 2 {
			g.do(operation{name: "churn", nodes: []int{n.index}, count: denseKeys})
		}
	}
}

// doOneOf carries out one of the named operations, and tries a few machines to find one to which it applies.
func (g *generator) doOneOf(names []string) {
	kind := kindOfOperation(names[g.rng.IntN(len(names))])
	before := len(g.applied.operations)
	for range 2 * len(g.machines) {
		g.do(g.drawArguments(*kind))
		if len(g.applied.operations) > before {
			return
		}
	}
}
