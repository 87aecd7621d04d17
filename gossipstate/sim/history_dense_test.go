package sim

// This file generates dense histories. Most of a history's CPU time goes into waiting, whatever the number of keys. A dense
// one has few nodes and many keys, each with its own order of writes, so one sequence of faults tests many cases at once.

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const denseKeys = 48

// rareOperations are those that a dense history may favour.
var rareOperations = []string{"restore", "restore", "snapshot", "replace", "retire", "revoke", "toggle-writer", "partition", "power-cut"}

func runDenseSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	families := familiesOf(seed) &^ (heavyLoad | overload)
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: rng.IntN(8) > 0}
	if rng.IntN(4) > 0 {
		setup.quota = 4 * denseKeys
	}
	if rng.IntN(5) == 0 {
		setup.withoutTopic = []int{0}
	}
	if rng.IntN(2) == 0 {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	g := generator{startRun(setup, nil), rng, families}
	for range historyRounds {
		g.bringAllBack()
		favoured := rng.Perm(len(rareOperations))[:3]
		for range operationsPerRound {
			g.doDenseStep(rareOperations[favoured[rng.IntN(len(favoured))]])
		}
	}
	g.do(operation{name: "settle"})
	return g.result()
}

// bringAllBack lets the nodes meet, but does not wait until they agree.
func (g *generator) bringAllBack() {
	g.do(operation{name: "heal"})
	for _, name := range []string{"start", "grant"} {
		for _, n := range g.machines {
			g.do(operation{name: name, nodes: []int{n.index}})
		}
		g.do(operation{name: "wait", duration: time.Second << g.rng.IntN(4)})
	}
}

func (g *generator) doDenseStep(favoured string) {
	o := g.drawOperation()
	if o.name == "write" && g.rng.IntN(3) == 0 {
		o = g.drawArguments(*kindOfOperation(favoured))
	}
	if o.name == "churn" {
		o.count *= 8
	}
	if o.name != "write" {
		g.do(o)
		g.do(operation{name: "wait", duration: drawWait(g.rng)})
	}
	g.do(g.drawDenseWrite())
	g.do(operation{name: "wait", duration: time.Millisecond << g.rng.IntN(12)})
}

func (g *generator) drawDenseWrite() operation {
	n := g.machines[g.rng.IntN(len(g.machines))]
	o := operation{name: "write", nodes: []int{n.index}}
	if !acceptsKeys(n) {
		return o
	}
	if g.rng.IntN(10) == 0 {
		o.duration = time.Duration(1+g.rng.IntN(200)) * time.Second
	}
	for i := range denseKeys {
		key := fmt.Sprint("k", i)
		if i%3 == 0 {
			key = ruledPrefix + key
		}
		oneIn := 4 << (i % 4) // frequent writes would repair some faults before they show
		if g.rng.IntN(oneIn) == 0 && permitsWrite(accessListOf(n.proc), n, key) {
			o.changes = append(o.changes, keyChange{key: key, delete: g.rng.IntN(3) == 0 && g.hasKey(n, key)})
		}
	}
	return o
}
