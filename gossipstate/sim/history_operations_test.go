package sim

// This file lists the operations of a history. The parser, the generator and the runner all work from this list.

import "slices"

type operationKind struct {
	name   string
	usage  string // the forms of the arguments; see matchesUsage
	weight int    // how often the generator picks it, relative to the others
	// anyNode allows the first node to be one whose machine has been replaced.
	anyNode bool
	// draw chooses the arguments. o already names n, a random machine. It may be nil.
	draw func(g *generator, n *node, o *operation)
	// apply carries out o, whose first node is n. It must be safe in every state, because the shrinker removes
	// arbitrary operations: if o does not apply, it changes nothing and returns false.
	apply func(f *fleet, n *node, o operation) bool
}

var operationKinds = []operationKind{
	{
		name: "write", usage: "NODE CHANGE... [DURATION]", weight: 40, draw: (*generator).drawWrite,
		apply: func(f *fleet, n *node, o operation) bool { return f.change(n, o.duration, o.changes...) },
	},
	{
		name: "churn", usage: "NODE COUNT", weight: 8,
		draw:  func(g *generator, _ *node, o *operation) { o.count = 1 + g.rng.IntN(20) },
		apply: func(f *fleet, n *node, o operation) bool { return f.churn(n, o.count) },
	},
	nodeOperation("power-cut", 6, (*fleet).powerCut),
	nodeOperation("stop", 3, (*fleet).stop),
	nodeOperation("start", 20, (*fleet).start),
	{
		name: "partition", usage: "NODE...", weight: 5, draw: (*generator).drawPartition,
		apply: func(f *fleet, _ *node, o operation) bool { return f.partition(o.nodes) },
	},
	{
		name: "heal", weight: 5,
		draw:  func(_ *generator, _ *node, o *operation) { o.nodes = nil },
		apply: func(f *fleet, _ *node, _ operation) bool { return f.heal() },
	},
	nodeOperation("snapshot", 5, (*fleet).snapshot),
	nodeOperation("restore", 2, func(f *fleet, n *node) bool { return f.replaceDisk(n, f.snapshots[n]) }),
	{
		name: "replace", usage: "NODE NODE", weight: 1,
		draw: func(g *generator, _ *node, o *operation) { o.nodes = append(o.nodes, len(g.s.nodes)) },
		apply: func(f *fleet, n *node, o operation) bool {
			return o.nodes[1] == len(f.s.nodes) && f.replaceMachine(n)
		},
	},
	{
		name: "retire", usage: "NODE", weight: 4, anyNode: true,
		draw:  func(g *generator, _ *node, o *operation) { o.nodes[0] = g.rng.IntN(len(g.s.nodes)) },
		apply: func(f *fleet, n *node, _ operation) bool { return f.retire(n) },
	},
	nodeOperation("revoke", 1, (*fleet).revoke),
	nodeOperation("grant", 8, (*fleet).grant),
	nodeOperation("toggle-writer", 3, (*fleet).toggleWriter),
	{
		name: "wait", usage: "DURATION",
		apply: func(f *fleet, _ *node, o operation) bool {
			f.wait(o.duration)
			return true
		},
	},
	{
		name: "settle",
		apply: func(f *fleet, _ *node, _ operation) bool {
			f.settle()
			return true
		},
	},
}

// nodeOperation describes an operation whose only argument is a machine.
func nodeOperation(name string, weight int, apply func(*fleet, *node) bool) operationKind {
	return operationKind{
		name: name, usage: "NODE", weight: weight,
		apply: func(f *fleet, n *node, _ operation) bool { return apply(f, n) },
	}
}

// kindOfOperation returns nil for an unknown name.
func kindOfOperation(name string) *operationKind {
	i := slices.IndexFunc(operationKinds, func(k operationKind) bool { return k.name == name })
	if i < 0 {
		return nil
	}
	return &operationKinds[i]
}
