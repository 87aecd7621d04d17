package sim

// This file holds fixed histories, and shows that the checker finds the faults of release 0.3.

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

// oldRules turns the nodes into those of release 0.3: nothing is pinned, tombstones go after 1,024 others, and an
// overwritten value is withdrawn at once.
type oldRules struct{ *checker }

func withOldRules(f *fleet) { f.s.watcher = oldRules{f.checker} }

func (o oldRules) started(p *process) {
	mainStateOf(p).SetGuard(nil)
	o.checker.started(p)
}

func (oldRules) decided(*process, *lifetime.Ready) {}

func (o oldRules) stepped(p *process) {
	for _, key := range mainStateOf(p).Beaten(p.node.id, historyKeys) {
		mustCommit(p, mainTopic, gossipstate.Mutation{Key: key, Withdraw: true})
	}
	o.checker.stepped(p)
}

// knownFaults are histories in which release 0.3 loses a key or brings one back. Node n[1] has written all keys.
var knownFaults = map[string]func(f *fleet, n []*node){
	"overwrites during a partition": func(f *fleet, n []*node) {
		f.set(n[0], "b")
		f.wait(2 * time.Second)
		f.s.Partition([]int{2})
		f.wait(10 * time.Second)
		f.set(n[0], "a")
		f.set(n[1], "b")
		f.wait(time.Second)
	},
	"power cut after an overwrite": func(f *fleet, n []*node) {
		for _, key := range historyKeys[:3] {
			f.set(n[2], key)
			f.wait(100 * time.Millisecond)
			f.powerCut(n[1])
			f.start(n[1])
			f.wait(5300 * time.Millisecond)
		}
	},
	"a worker is replaced while the holders reboot": func(f *fleet, n []*node) {
		for _, other := range n[2:] {
			f.powerCut(other)
		}
		f.replaceMachine(n[1])
		f.retire(n[1])
	},
	"a new write rule": func(f *fleet, n []*node) { f.toggleWriter(n[2]) },
	"the deleter is revoked": func(f *fleet, n []*node) {
		f.powerCut(n[1])
		f.delete(n[2], "a")
		f.wait(3 * time.Second)
		f.revoke(n[2])
	},
	"a retired writer returns after many deletions": func(f *fleet, n []*node) {
		f.retire(n[1])
		f.wait(time.Minute)
		f.delete(n[2], "a", "b")
		f.churn(n[2], 1100)
		f.wait(day)
		f.set(n[2], "b")
	},
}

func TestKnownFaultsOccurOnlyUnderTheOldRules(t *testing.T) {
	t.Parallel()
	for name, history := range knownFaults {
		run := func(nodes int, prepare func(*fleet)) *violationError {
			f := newFleet(1, nodes, true)
			prepare(f)
			f.form()
			f.set(f.machines[1], historyKeys...)
			f.wait(3 * time.Second)
			history(f, slices.Clone(f.machines))
			f.settle()
			return f.s.violation
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old := run(3, withOldRules)
			require.NotNil(t, old)
			require.Regexp(t, `^\S+: n\d+ (has lost|shows .* again)`, old.What)
			require.Nil(t, run(3, func(*fleet) {}))
			if !testing.Short() {
				require.Nil(t, run(20, func(*fleet) {}))
			}
		})
	}
}

func TestRandomHistoriesFailUnderTheOldRulesAndReplay(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	failed := 0
	for seed := uint64(1); seed <= 10; seed++ {
		if result := runSeed(seed, withOldRules); result.violation != nil {
			failed++
			require.Equal(t, result, replayHistory(mustParseHistory(t, result.history.String()), withOldRules))
		}
	}
	require.Greater(t, failed, 5)
}

func TestOverwrittenValuesAreWithdrawnOnceEveryHolderHasTheNewOnes(t *testing.T) {
	f := newFleet(1, 4, true)
	f.form()
	n := f.machines
	f.set(n[1], "a")
	f.set(n[3], "b")
	f.wait(3 * time.Second)
	f.retire(n[3]) // b becomes an adopted copy
	f.wait(time.Minute)
	f.powerCut(n[2])
	values := func() (count int) {
		for _, r := range slices.Concat(f.s.State(0).Writers("a"), f.s.State(0).Writers("b")) {
			if r.Live() {
				count++
			}
		}
		return count
	}
	f.set(n[0], "a")
	f.wait(day * 2 / 3)
	require.True(t, f.s.State(0).GetOwned(n[1].id, "a").Live(), "a holder is away")
	f.start(n[2])
	f.wait(10 * time.Second)
	f.set(n[2], "b")
	f.wait(day)
	require.Equal(t, 2, values())
	require.Nil(t, f.s.violation)
}

func TestAForgottenMemberStillDelaysTheWithdrawalOfAnOverwrittenValue(t *testing.T) {
	f := newFleet(1, 3, true)
	f.form()
	n := f.machines
	f.set(n[1], "a")
	f.wait(spread)
	f.powerCut(n[2])
	f.wait(3 * day)
	require.False(t, n[1].proc.IsMember(n[2].id))
	f.set(n[0], "a")
	f.wait(day * 2 / 3)
	require.True(t, f.s.State(0).GetOwned(n[1].id, "a").Live())
	require.Nil(t, f.s.violation)
}

func TestCreatingAndDeletingKeysStaysFlatWhileAMemberIsAway(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("simulates a week of writes")
	}
	f := fleetOf(historySetup{seed: 1, nodes: 3, authority: true, memory: smallMemory})
	f.form()
	n := f.machines
	f.set(n[1], "a")
	f.wait(spread)
	f.s.Partition([]int{2})
	f.delete(n[1], "a")
	f.set(n[2], "b")
	empty, named := n[0].proc.Memory.Footprint(), false
	for end := f.s.Now() + historyTombstoneTTL + day; f.s.Now() < end; f.wait(time.Second) {
		require.Nil(t, f.s.violation) // the simulator's clock stops at a violation
		f.churn(n[1], 100)
		require.Less(t, n[0].proc.Memory.Footprint()-empty, smallMemory<<10/4)
		named = named || slices.Contains(n[0].proc.Life.Behind(), n[2].id)
		require.NotContains(t, n[0].proc.Life.Behind(), n[1].id)
	}
	require.True(t, named)
	f.settle()
	require.Nil(t, f.s.violation)
	require.Empty(t, n[0].proc.Life.Behind())
}

func TestATombstoneOutlastsItsTimeToLiveWhileItHidesAConcurrentValue(t *testing.T) {
	t.Parallel()
	f := newFleet(1, 3, false)
	f.form()
	n := f.machines
	f.s.Partition([]int{2})
	f.set(n[1], "a")
	f.delete(n[1], "a")
	f.wait(spread)
	f.set(n[2], "a")
	f.wait(spread)
	f.setDiskFull(n[2], true) // so that it cannot withdraw the value
	f.heal()
	f.wait(historyTombstoneTTL + day)
	require.Nil(t, f.s.violation)
	require.True(t, mainStateOf(n[1].proc).GetOwned(n[2].id, "a").Live())
	require.False(t, mainStateOf(n[1].proc).Get("a").Live())
}

func TestDeletingTheKeysOfAnUnavailableWriterFreesTheirMemory(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("fills the memory budget several times")
	}
	for name, fault := range map[string]func(*fleet, *node){
		"down":      func(f *fleet, n *node) { f.powerCut(n) },
		"full disk": func(f *fleet, n *node) { f.setDiskFull(n, true) },
	} {
		t.Run(name, func(t *testing.T) {
			f := fleetOf(historySetup{seed: 1, nodes: 3, authority: true, memory: smallMemory})
			f.form()
			n := f.machines
			f.set(n[2], "a")
			f.load(n[2], 3000, 0)
			f.wait(spread)
			fault(f, n[2])
			var deletes []gossipstate.Mutation
			for r := range f.s.State(1).Scan(bulkPrefix, "") {
				deletes = append(deletes, gossipstate.Mutation{Key: r.Entry.Key, Delete: true})
			}
			require.NoError(t, f.s.Write(1, deletes...))
			f.wait(day / 2)
			for _, healthy := range n[:2] {
				require.Less(t, healthy.proc.Memory.Footprint(), smallMemory<<10/4)
				require.Equal(t, 1, liveKeysOn(healthy.proc))
			}
			f.loaded = false // the keys must stay deleted without help
			f.settle()
			require.Nil(t, f.s.violation)
			require.False(t, f.s.State(2).Get(deletes[0].Key).Live())
		})
	}
}

func TestDefaultWrittenWhileCutOffLosesToLaterUpdates(t *testing.T) {
	f := newFleet(1, 4, true)
	f.form()
	n := f.machines
	f.set(n[3], "b")
	f.churn(n[1], 1100)
	f.wait(day / 2)
	f.retire(n[3])
	f.wait(day / 2)
	f.partition([]int{2})
	f.set(n[0], "a")
	f.wait(spread)
	f.set(n[2], "a")
	f.set(n[0], "a")
	f.settle()
	require.Nil(t, f.s.violation)
	require.Equal(t, n[0].id, f.s.State(2).Get("a").Author())
	require.EqualValues(t, 4, f.s.State(2).Get("a").Entry.Clock, "two writes above the dropped tombstones")
}

func TestAWriteRuleForOtherKeysDoesNotReviveAValueWhoseSuccessorHasExpired(t *testing.T) {
	f := newFleet(1, 4, true)
	f.form()
	n := f.machines
	f.toggleWriter(n[1])
	f.set(n[1], "a")
	f.wait(3 * time.Second)
	f.powerCut(n[3])
	f.change(n[2], 5*time.Second, keyChange{key: "a"})
	f.wait(20 * time.Second)
	f.settle()
	require.Nil(t, f.s.violation)
	require.False(t, f.s.State(3).Get("a").Live())
}

func TestAReadmittedNodeGivesUpTheDeletedValuesThatItHasAdopted(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= 4; seed++ { // the seed decides which holder adopts
		f := newFleet(seed, 4, true)
		f.form()
		n := f.machines
		f.set(n[2], "b")
		f.set(n[3], "c")
		f.wait(3 * time.Second)
		f.retire(n[2])
		f.wait(day / 2)
		f.grant(n[2])
		f.wait(day / 2)
		f.set(n[1], "a")
		f.wait(3 * time.Second)
		f.s.Partition([]int{3})
		f.retire(n[3])
		f.delete(n[1], "a")
		f.wait(day)
		f.churn(n[1], 1100)
		f.wait(day)
		f.settle()
		require.Nil(t, f.s.violation)
	}
}

func TestAForgottenWriterDoesNotBringBackAValueThatItHasSeenDeleted(t *testing.T) {
	for name, leave := range map[string]func(*fleet, *node){
		"power cut": func(f *fleet, n *node) { f.powerCut(n) },
		"partition": func(f *fleet, n *node) { f.s.Partition([]int{n.index}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(1, 4, false)
			f.form()
			n := f.machines
			f.set(n[1], "a")
			f.wait(3 * time.Second)
			f.powerCut(n[3]) // it delays the withdrawal
			f.delete(n[2], "a")
			f.wait(day / 2)
			leave(f, n[1])
			f.start(n[3])
			f.wait(2 * day)
			f.churn(n[2], 1100)
			f.wait(day)
			f.settle()
			require.Nil(t, f.s.violation)
		})
	}
}

func TestRecoveryOfLostWritesDoesNotUndoADelete(t *testing.T) {
	f := newFleet(1, 3, false)
	f.form()
	n := f.machines
	f.powerCut(n[2])
	f.set(n[1], "a")
	f.wait(3 * time.Second)
	f.powerCut(n[0]) // the only other node with that write
	f.replaceDisk(n[1], diskSnapshot{})
	f.start(n[2])
	f.wait(20 * time.Second)
	f.set(n[1], "a")
	f.wait(3 * time.Second)
	f.delete(n[2], "a")
	f.wait(3 * time.Second)
	f.settle()
	require.Nil(t, f.s.violation)
	require.False(t, f.s.State(0).Get("a").Live())
}

func TestBeatsCrossAHealedPartitionWhoseSidesHaveEnoughNeighbours(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= 3; seed++ {
		f := newFleet(seed, 10, false)
		f.form()
		f.s.Partition([]int{0, 1, 2, 3, 4})
		f.wait(2 * day)
		f.heal()
		f.wait(2 * day)
		require.Nil(t, f.s.violation)
	}
}
