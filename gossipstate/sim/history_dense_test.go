package sim

// This file generates dense histories. Most of a history's CPU time goes into waiting, whatever the number of keys. A dense
// one has few nodes and many keys, each with its own order of writes, so one sequence of faults tests many cases at once.

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	firstDenseSeed  = 1_000_000
	denseKeys       = 48
	denseOperations = 50
)

// rareOperations are those that a dense history may favour.
var rareOperations = []string{"restore", "restore", "snapshot", "replace", "retire", "revoke", "toggle-writer", "partition", "power-cut"}

func runDenseSeed(seed uint64, prepare func(*fleet)) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	families := familiesOf(seed) &^ (heavyLoad | overload)
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: rng.IntN(4) > 0, quota: 4 * denseKeys * rng.IntN(2)}
	if rng.IntN(4) == 0 {
		setup.withoutTopic = []int{0}
	}
	if families.has(withFollower) {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	g := generator{startRun(setup, prepare), rng, families}
	favoured := rng.Perm(len(rareOperations))[:3]
	for range denseOperations {
		o := g.drawOperation()
		if o.name == "write" && rng.IntN(3) == 0 {
			o = g.drawArguments(*kindOfOperation(rareOperations[favoured[rng.IntN(len(favoured))]]))
		}
		if o.name == "churn" {
			o.count *= 8
		}
		if o.name != "write" {
			g.do(o)
			g.do(operation{name: "wait", duration: drawWait(rng)})
		}
		g.do(g.drawDenseWrite())
		g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(12)})
	}
	g.do(operation{name: "settle"})
	return g.result()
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
		if g.rng.IntN(6) == 0 && permitsWrite(accessListOf(n.proc), n, key) {
			o.changes = append(o.changes, keyChange{key: key, delete: g.rng.IntN(3) == 0 && g.hasKey(n, key)})
		}
	}
	return o
}
