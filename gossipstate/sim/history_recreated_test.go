package sim

// This file generates histories in which a restored disk predates the deletion of keys that have been created again. The old
// writes on that disk must not beat the current ones. Other generators rarely get there.

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// interruptions are the operations that may follow the restore.
var interruptions = []string{"stop", "power-cut", "start", "start", "start", "partition", "heal", "retire"}

func TestRecreatedKeys(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 20), runRecreatedSeed) }

func runRecreatedSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	g := generator{startRun(historySetup{seed: seed, nodes: 3, authority: rng.IntN(2) == 0}, nil), rng, 0}
	restored := []int{1}

	g.writeDensely(20)
	g.do(operation{name: "wait", duration: time.Second << rng.IntN(8)})
	g.do(operation{name: "snapshot", nodes: restored})
	g.deleteAllKeys()
	g.do(operation{name: "wait", duration: historyTombstoneTTL + 2*day})
	g.writeDensely(12)
	g.do(operation{name: "wait", duration: spread})

	g.do(operation{name: "restore", nodes: restored})
	if rng.IntN(2) == 0 { // it signs its old state again before it meets a peer, and so has to merge
		g.do(operation{name: "partition", nodes: restored})
		g.do(operation{name: "wait", duration: 6 * time.Second << rng.IntN(7)})
		g.do(operation{name: "heal"})
	}
	if rng.IntN(4) > 0 { // a power cut interrupts the recovery, and the node is then alone with its store
		g.do(operation{name: "power-cut-after", nodes: restored, count: 2 + rng.IntN(6)})
		g.do(operation{name: "wait", duration: 30 * time.Second})
		g.do(operation{name: "partition", nodes: restored})
		g.do(operation{name: "start", nodes: restored})
	}
	for range 10 {
		g.do(operation{name: "wait", duration: 8 * time.Millisecond << rng.IntN(12)})
		o := g.drawArguments(*kindOfOperation(interruptions[rng.IntN(len(interruptions))]))
		if len(o.nodes) == 1 && rng.IntN(2) == 0 {
			o.nodes = restored
		}
		g.do(o)
		if rng.IntN(4) == 0 {
			g.do(g.drawDenseWrite())
		}
	}
	g.do(operation{name: "settle"})
	return g.result()
}

func (g *generator) writeDensely(batches int) {
	for range batches {
		g.do(g.drawDenseWrite())
		g.do(operation{name: "wait", duration: 200 * time.Millisecond})
	}
}

func (g *generator) deleteAllKeys() {
	for _, key := range slices.Sorted(maps.Keys(g.writes)) {
		n := g.machines[g.rng.IntN(len(g.machines))]
		g.do(operation{name: "write", nodes: []int{n.index}, changes: []keyChange{{key: key, delete: true}}})
	}
}
