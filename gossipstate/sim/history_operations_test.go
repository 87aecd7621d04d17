package sim

// This file lists the operations of a history. The parser, the generator and the runner all work from this list.

import (
	"slices"
	"time"
)

type operationKind struct {
	name   string
	usage  string // the forms of the arguments; see matchesUsage
	weight int    // how often the generator picks it, relative to the others
	family family // the generator uses it only in histories that have this; 0 means in all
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
	{
		name: "report", usage: "NODE COUNT",
		apply: func(f *fleet, n *node, o operation) bool { return f.report(n, o.count) },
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
		name: "pause", usage: "NODE DURATION", weight: 4, family: pauses,
		draw:  func(g *generator, _ *node, o *operation) { o.duration = time.Second << g.rng.IntN(9) },
		apply: func(f *fleet, n *node, o operation) bool { return f.pause(n, o.duration) },
	},
	{
		name: "loss", usage: "[COUNT]", weight: 3, family: packetLoss,
		draw:  func(g *generator, _ *node, o *operation) { o.nodes, o.count = nil, 10*g.rng.IntN(4) },
		apply: func(f *fleet, _ *node, o operation) bool { return f.setLoss(o.count) },
	},
	{
		name: "clock-ahead", usage: "NODE DURATION", weight: 1, family: clockSkew,
		draw:  func(g *generator, _ *node, o *operation) { o.duration = time.Second << g.rng.IntN(12) },
		apply: func(f *fleet, n *node, o operation) bool { return f.setClock(n, o.duration) },
	},
	{
		name: "clock-behind", usage: "NODE DURATION", weight: 1, family: clockSkew,
		draw:  func(g *generator, _ *node, o *operation) { o.duration = time.Second << g.rng.IntN(12) },
		apply: func(f *fleet, n *node, o operation) bool { return f.setClock(n, -o.duration) },
	},
	{
		name: "fill-disk", usage: "NODE", weight: 3, family: fullDisks,
		apply: func(f *fleet, n *node, _ operation) bool { return f.setDiskFull(n, true) },
	},
	{
		name: "free-disk", usage: "NODE", weight: 8, family: fullDisks,
		apply: func(f *fleet, n *node, _ operation) bool { return f.setDiskFull(n, false) },
	},
	{
		name: "power-cut-after", usage: "NODE COUNT", weight: 6, family: tornBatches,
		draw:  func(g *generator, _ *node, o *operation) { o.count = 1 + g.rng.IntN(4) },
		apply: func(f *fleet, n *node, o operation) bool { return f.cutPowerAfter(n, o.count) },
	},
	{
		name: "crash-loop", usage: "NODE DURATION", weight: 4, family: crashLoops,
		draw:  func(g *generator, _ *node, o *operation) { o.duration = day / 4 << g.rng.IntN(4) },
		apply: func(f *fleet, n *node, o operation) bool { return f.crashLoop(n, o.duration) },
	},
	{
		name: "load", usage: "NODE COUNT", weight: 6, family: overload,
		draw:  func(g *generator, _ *node, o *operation) { o.count = 600 << g.rng.IntN(3) },
		apply: func(f *fleet, n *node, o operation) bool { return f.load(n, o.count, 0) },
	},
	{
		name: "unload", usage: "NODE", weight: 6, family: overload,
		apply: func(f *fleet, n *node, _ operation) bool { return f.unload(n) },
	},
	{
		name: "sessions", usage: "NODE COUNT DURATION", weight: 2, family: heavyLoad,
		draw:  func(g *generator, _ *node, o *operation) { o.count, o.duration = 100+g.rng.IntN(60), day },
		apply: func(f *fleet, n *node, o operation) bool { return f.writeSessions(n, o.count, o.duration) },
	},
	nodeOperation("save", 0, (*fleet).save),
	nodeOperation("revert", 0, (*fleet).revert),
	nodeOperation("leave", 0, (*fleet).leave),
	nodeOperation("join", 0, (*fleet).join),
	nodeOperation("serve", 0, (*fleet).serve),
	{
		name: "write-together", usage: "NODE CHANGE...",
		apply: func(f *fleet, n *node, o operation) bool { return f.writeTogether(n, o.changes) },
	},
	{
		name: "wait", usage: "DURATION",
		apply: func(f *fleet, _ *node, o operation) bool {
			f.wait(o.duration)
			return true
		},
	},
	{
		name: "outage", usage: "DURATION",
		apply: func(f *fleet, _ *node, o operation) bool {
			for _, n := range f.machines {
				f.powerCut(n)
			}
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
