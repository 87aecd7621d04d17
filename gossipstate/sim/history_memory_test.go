package sim

// This file generates histories in which the state of all owners exceeds the memory budget.

import (
	"cmp"
	"math/rand/v2"
	"testing"
)

// tinyMemory holds about 500 entries, so that a history fills it at little cost.
const tinyMemory = 176 // KiB

func TestFullMemory(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 20), runFullMemorySeed) }

// runFullMemorySeed keeps the copies near the memory budget, so that nodes take some versions and reject others.
func runFullMemorySeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	setup := historySetup{seed: seed, nodes: 3, authority: rng.IntN(2) == 0, memory: tinyMemory}
	if rng.IntN(3) == 0 {
		setup.nodes, setup.followers = 4, 1
	}
	g := generator{startRun(setup, nil), rng, heavyLoad | overload}
	for range 2 * operationsPerRound {
		o := g.drawOperation()
		if o.name == "load" || o.name == "sessions" {
			o.count = o.count * tinyMemory / smallMemory
		}
		g.do(o)
		g.do(operation{name: "wait", duration: drawWait(rng)})
	}
	g.do(operation{name: "settle"})
	return g.result()
}
