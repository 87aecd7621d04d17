package sim

// This file generates histories in which writes, faults and changes of access overlap.

import (
	"math/rand/v2"
	"slices"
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
	rng      *rand.Rand
	families family
}

// family is a set of kinds of faults. Each history has only some, because too many at once leave no node working.
type family uint

const (
	pauses family = 1 << iota
	packetLoss
	clockSkew
	fullDisks
	tornBatches
	crashLoops
	withFollower
	longAbsence // one round lasts longer than tombstone_ttl
	heavyLoad   // and a memory budget of smallMemory
	overload    // of that budget, by live keys
)

// smallMemory holds about 3,600 entries: more than the 1,024 tombstones that each of three owners keeps.
const smallMemory = 1152 // KiB

func familiesOf(seed uint64) (set family) {
	rng := rand.New(rand.NewPCG(seed, 2))
	for f := pauses; f <= heavyLoad; f <<= 1 {
		oneIn := 4
		if f == longAbsence || f == heavyLoad {
			oneIn = 12 // they take long
		}
		if rng.IntN(oneIn) == 0 {
			set |= f
		}
	}
	switch {
	case !set.has(heavyLoad):
	case rng.IntN(2) == 0:
		set |= crashLoops
	default:
		set |= overload
	}
	return set
}

func (set family) has(f family) bool { return set&f == f }

// runSeed generates and runs the history of a seed. prepare may be nil.
func runSeed(seed uint64, prepare func(*fleet)) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	families := familiesOf(seed)
	g := generator{startRun(drawSetup(seed, families, rng), prepare), rand.New(rand.NewPCG(seed, 1)), families}
	for round := range historyRounds {
		for i := range operationsPerRound {
			if families.has(longAbsence) && round == 1 && i == operationsPerRound/2 {
				g.do(operation{name: "wait", duration: historyTombstoneTTL + day})
			}
			o := g.drawOperation()
			g.do(o)
			if o.name == "sessions" && !families.has(overload) {
				g.do(operation{name: "wait", duration: o.duration}) // under the faults that have begun
			}
			g.do(operation{name: "wait", duration: drawWait(rng)})
		}
		g.do(operation{name: "settle"})
	}
	return g.result()
}

func drawSetup(seed uint64, families family, rng *rand.Rand) historySetup {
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
	if families.has(heavyLoad) {
		setup = historySetup{seed: seed, nodes: 3, authority: setup.authority, memory: smallMemory}
	}
	if families.has(withFollower) {
		setup.nodes, setup.followers = setup.nodes+1, 1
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

func (g *generator) drawOperation() operation { return g.drawArguments(g.drawKind()) }

func (g *generator) drawArguments(kind operationKind) operation {
	n := g.machines[g.rng.IntN(len(g.machines))]
	o := operation{name: kind.name, nodes: []int{n.index}}
	if kind.draw != nil {
		kind.draw(g, n, &o)
	}
	return o
}

func (g *generator) drawKind() operationKind {
	kinds := slices.DeleteFunc(slices.Clone(operationKinds), func(k operationKind) bool { return !g.families.has(k.family) })
	total := 0
	for _, kind := range kinds {
		total += kind.weight
	}
	pick := g.rng.IntN(total)
	for _, kind := range kinds {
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
