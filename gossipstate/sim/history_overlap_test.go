package sim

// This file holds fixed histories in which a restored disk or a change of access overlaps with a second fault.

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const spread = 3 * time.Second // enough for a write to reach every disk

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
		f.remove(n[1], false)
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
			f.remove(writer, true)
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
		f.heal(nil)
		f.wait(20 * time.Second)
		f.replaceMachine(n[1])
		f.wait(2 * day)
	},
	"a lost owner has two branches, and nobody may adopt the later one": func(f *fleet, n []*node) {
		f.changeRule(n[1])
		f.wait(spread)
		f.set(n[1], "app/a")
		f.wait(spread)
		f.snapshot(n[1])
		f.s.Partition([]int{1, 2})
		f.set(n[1], "a", "b", "c")
		f.wait(spread)
		f.powerCut(n[2])
		f.replaceDisk(n[1], f.snapshots[n[1]])
		f.heal(nil)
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
		f.remove(n[1], false)
		f.churn(n[2], 1100)
		f.wait(day)
	},
	"a readmitted node has an old copy of a retired writer": func(f *fleet, n []*node) {
		f.set(n[1], "a")
		f.wait(spread)
		f.remove(n[2], true)
		f.wait(spread)
		f.delete(n[1], "a")
		f.churn(n[1], 1100)
		f.wait(day)
		f.remove(n[1], false)
		f.wait(day / 2)
	},
	"a rule gets a new writer as its only one is retired": func(f *fleet, n []*node) {
		f.set(n[1], "app/a")
		f.wait(spread)
		f.powerCut(n[2])
		f.changeRule(n[2])
		f.wait(day)
		f.changeRule(n[3])
		f.remove(n[2], false)
	},
	"a readmitted node adopts keys before it sees its own handover": func(f *fleet, n []*node) {
		f.set(n[1], "b")
		f.wait(spread)
		f.s.Partition([]int{0, 1})
		f.remove(n[1], false)
		f.grant(n[1])
		f.wait(time.Second)
		f.heal(nil)
		f.set(n[2], "a")
		f.wait(2 * spread)
		f.remove(n[2], false)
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

// These generated histories need too many steps at exact times to be written out. A change to fleet.step gives them other contents.
func TestHistoriesWithRareOverlaps(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a value is only pinned when its owner returns on an older disk":         65000075,
		"a readmitted node has none of the keys that were handed over":           65000685,
		"the peer that may have pinned a successor is lost right after the sync": 65000995,
		"a node is readmitted while its latest keys cannot be adopted":           66000682,
		"a value has long been hidden by a rule when its owner gives it up":      67000745,
	} {
		require.Nil(t, runHistory(seed, func(*fleet) {}), name)
	}
}

func TestOverlappingFaultsKeepTheGuarantees(t *testing.T) {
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
