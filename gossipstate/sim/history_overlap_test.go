package sim

// This file holds fixed histories in which a restored disk or a change of access overlaps with a second fault.

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var overlappingFaults = map[string]func(f *fleet, n []*node){
	"power cuts while a restored node recovers its withdrawal": func(f *fleet, n []*node) {
		f.set(n[1], "a")
		f.wait(spread)
		f.snapshot(n[1])
		f.set(n[2], "a")
		f.wait(day / 2)
		for after := 100 * time.Millisecond; after < 2*time.Second; after += 100 * time.Millisecond {
			f.replaceDisk(n[1], f.snapshots[n[1]])
			f.wait(after)
			f.powerCut(n[1])
			f.start(n[1])
			f.wait(spread)
		}
	},
	"a power cut after a readmitted node has given up its tombstone": func(f *fleet, n []*node) {
		f.set(n[2], "a")
		f.wait(spread)
		f.delete(n[1], "a")
		f.wait(spread)
		f.powerCut(n[1])
		f.retire(n[1])
		f.wait(day)
		f.grant(n[1])
		for after := 100 * time.Millisecond; after < 2*time.Second; after += 100 * time.Millisecond {
			f.start(n[1])
			f.wait(after)
			f.powerCut(n[1])
		}
	},
	"a revoked value is adopted behind a partition, and the key is written again": func(f *fleet, n []*node) {
		for i, key := range []string{"a", "b", "c"} {
			f.set(n[1+i], key)
		}
		f.wait(spread)
		f.s.Partition([]int{4})
		for _, writer := range n[1:4] {
			f.revoke(writer)
		}
		f.wait(day / 2)
		f.set(n[0], "a", "b", "c")
	},
	"only absent holders have a write that its restored and forgotten owner lacks": func(f *fleet, n []*node) {
		f.set(n[1], "b")
		f.wait(spread)
		f.snapshot(n[1])
		f.s.Partition([]int{1, 2})
		f.set(n[1], "a")
		f.wait(spread)
		f.powerCut(n[2])
		f.replaceDisk(n[1], f.snapshots[n[1]])
		f.heal()
		f.wait(20 * time.Second)
		f.replaceMachine(n[1])
		f.wait(2 * day)
	},
	"a lost owner has two branches, and nobody may adopt the later one": func(f *fleet, n []*node) {
		f.toggleWriter(n[1])
		f.wait(spread)
		f.set(n[1], "app/a")
		f.wait(spread)
		f.snapshot(n[1])
		f.s.Partition([]int{1, 2})
		f.set(n[1], "a", "b", "c")
		f.wait(spread)
		f.powerCut(n[2])
		f.replaceDisk(n[1], f.snapshots[n[1]])
		f.heal()
		f.wait(20 * time.Second)
		f.set(n[1], "a", "b", "c")
		f.wait(spread)
		f.replaceMachine(n[1])
	},
	"a forgotten writer is retired and admitted again after its key was deleted": func(f *fleet, n []*node) {
		f.set(n[1], "a")
		f.wait(spread)
		f.powerCut(n[1])
		f.delete(n[2], "a")
		f.wait(day + day/4)
		f.retire(n[1])
		f.churn(n[2], 1100)
		f.wait(day)
	},
	"a readmitted node has an old copy of a retired writer": func(f *fleet, n []*node) {
		f.set(n[1], "a")
		f.wait(spread)
		f.revoke(n[2])
		f.wait(spread)
		f.delete(n[1], "a")
		f.churn(n[1], 1100)
		f.wait(day)
		f.retire(n[1])
		f.wait(day / 2)
	},
	"a rule gets a new writer as its only one is retired": func(f *fleet, n []*node) {
		f.set(n[1], "app/a")
		f.wait(spread)
		f.powerCut(n[2])
		f.toggleWriter(n[2])
		f.wait(day)
		f.toggleWriter(n[3])
		f.retire(n[2])
	},
	"a readmitted node adopts keys at once": func(f *fleet, n []*node) {
		f.set(n[1], "b")
		f.wait(spread)
		f.s.Partition([]int{0, 1})
		f.retire(n[1])
		f.grant(n[1])
		f.wait(time.Second)
		f.heal()
		f.set(n[2], "a")
		f.wait(2 * spread)
		f.retire(n[2])
		f.wait(day)
	},
	"a delete beats a write on a new disk before its owner recovers": func(f *fleet, n []*node) {
		f.set(n[2], "a")
		f.wait(spread)
		f.delete(n[2], "a")
		f.wait(spread)
		f.powerCut(n[2])
		f.set(n[1], "a")
		f.wait(spread)
		f.s.Partition([]int{1})
		f.replaceDisk(n[1], diskSnapshot{})
		f.wait(20 * time.Second)
		f.set(n[1], "a")
		f.s.Partition([]int{1, 2})
		f.start(n[2])
		f.wait(20 * time.Second)
	},
}

func TestOverlappingFaultsKeepTheGuarantees(t *testing.T) {
	t.Parallel()
	sizes := []int{5, 5, 5, 5, 5, 5, 20} // each with another seed
	if testing.Short() {
		sizes = sizes[:1]
	}
	for name, history := range overlappingFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for i, nodes := range sizes {
				f := newFleet(uint64(1+i), nodes, true)
				f.form()
				history(f, slices.Clone(f.machines))
				f.settle()
				require.Nil(t, f.s.violation, "seed %d", 1+i)
				for _, n := range f.holders() {
					require.ElementsMatch(t, f.s.State(0).Items(), f.s.State(n.index).Items(), "copies on n%d", n.index)
				}
			}
		})
	}
}
