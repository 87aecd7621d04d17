package sim

// This file generates histories in which a node loses writes, and restarts before it meets their holder.

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"
)

func TestRestartsBeforeRecovery(t *testing.T) {
	runHistories(t, cmp.Or(*historyCount, 12), runRestartSeed)
}

func runRestartSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 4))
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: rng.IntN(2) == 0, quota: 32}
	g := generator{startRun(setup, nil), rng, 0}
	order := rng.Perm(setup.nodes - 1) // without the authority
	n, holder := g.s.nodes[1+order[0]], g.s.nodes[1+order[1]]
	on := func(n *node, name string) { g.do(operation{name: name, nodes: []int{n.index}}) }
	changes := []string{"write", "write", "churn"}
	write := func(most int) {
		for range 1 + rng.IntN(most) {
			g.do(g.drawArgumentsFor(n, changes[rng.IntN(len(changes))]))
			g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(13)})
		}
	}
	save, lose := "snapshot", "restore"
	if rng.IntN(2) == 0 {
		save, lose = "save", "revert"
	}

	write(6)
	g.do(operation{name: "wait", duration: drawWait(rng)})
	on(n, save)
	g.do(operation{name: "partition", nodes: []int{n.index, holder.index}})
	write(10)
	on(holder, "partition")
	if rng.IntN(4) > 0 { // otherwise the node only restarts
		on(n, lose)
	}
	write(10)
	g.do(operation{name: "crash-loop", nodes: []int{n.index}, duration: repeatEvery * time.Duration(1+20*rng.IntN(2))})
	g.do(operation{name: "wait", duration: 22 * repeatEvery})
	write(10)
	if rng.IntN(2) == 0 { // the holder first meets the other nodes
		on(n, "partition")
		g.do(operation{name: "wait", duration: drawWait(rng)})
	}
	g.do(operation{name: "settle"})
	return g.result()
}
