package sim

// This file generates histories in which writes, faults and changes of access overlap.

import (
	"math/rand/v2"
	"time"
)

const (
	historyRounds      = 3
	operationsPerRound = 40
)

var historyKeys = []string{"a", "b", "c", "d", "e", "f", "app/a", "app/b", "app/c"}

// generator runs each operation as soon as it has drawn it, so that the next can depend on the state of the network.
// It changes that state only through historyRun.do, so a replay is exact.
type generator struct {
	*historyRun
	rng *rand.Rand
}

// runSeed generates and runs the history of a seed. prepare may be nil.
func runSeed(seed uint64, prepare func(*fleet)) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	g := generator{startRun(drawSetup(seed, rng), prepare), rand.New(rand.NewPCG(seed, 1))}
	for range historyRounds {
		for range operationsPerRound {
			g.do(g.drawOperation())
			g.do(operation{name: "wait", duration: drawWait(rng)})
		}
		g.do(operation{name: "settle"})
	}
	return g.result()
}

func drawSetup(seed uint64, rng *rand.Rand) historySetup {
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(4), authority: rng.IntN(4) > 0}
	if seed%50 == 0 {
		setup.nodes = 20
	}
	for n := range setup.nodes - 2 {
		if rng.IntN(4) == 0 {
			setup.withoutTopic = append(setup.withoutTopic, n)
		}
	}
	if rng.IntN(3) == 0 {
		setup.quota = 32 << rng.IntN(2)
	}
	return setup
}

func drawWait(rng *rand.Rand) time.Duration {
	switch n := rng.IntN(60); {
	case n == 0: // long enough for an absent member to be forgotten
		return day + time.Duration(rng.Int64N(int64(day)))
	case n < 6:
		return time.Duration(rng.Int64N(int64(day / 2)))
	default: // 4 ms to 8 s
		return time.Millisecond << (2 + rng.IntN(12))
	}
}

func (g *generator) drawOperation() operation {
	kind := g.drawKind()
	n := g.machines[g.rng.IntN(len(g.machines))]
	o := operation{name: kind.name, nodes: []int{n.index}}
	if kind.draw != nil {
		kind.draw(g, n, &o)
	}
	return o
}

func (g *generator) drawKind() operationKind {
	total := 0
	for _, kind := range operationKinds {
		total += kind.weight
	}
	pick := g.rng.IntN(total)
	for _, kind := range operationKinds {
		if pick < kind.weight {
			return kind
		}
		pick -= kind.weight
	}
	panic("unreachable")
}

// drawWrite draws a batch of up to five keys. The batch is empty if n would refuse it.
func (g *generator) drawWrite(n *node, o *operation) {
	order := g.rng.Perm(len(historyKeys))
	size := 1 + g.rng.IntN(2)*g.rng.IntN(5)
	if g.rng.IntN(10) == 0 {
		o.duration = time.Duration(1+g.rng.IntN(200)) * time.Second
	}
	if !acceptsKeys(n) {
		return
	}
	var changes []keyChange
	for _, i := range order[:size] {
		key := historyKeys[i]
		changes = append(changes, keyChange{key: key, delete: g.rng.IntN(4) == 0 && g.hasKey(n, key)})
		if !permitsWrite(accessListOf(n.proc), n, key) {
			return
		}
	}
	o.changes = changes
}

// drawPartition puts about a third of the other machines on the side of n.
func (g *generator) drawPartition(n *node, o *operation) {
	for _, other := range g.machines {
		if other != n && g.rng.IntN(3) == 0 {
			o.nodes = append(o.nodes, other.index)
		}
	}
}
