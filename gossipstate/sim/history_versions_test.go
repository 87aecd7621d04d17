package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file tests that the version of a key never starts again, and that the strict checks notice a lower version.

func TestWriteVersionsContinueAboveDroppedTombstones(t *testing.T) {
	// The tombstone of a has version 4, and those that displace it version 2.
	const dropped = "write n1 +old +a; write n1 +a; write n1 +a; write n1 -a; churn n1 31;"
	for name, c := range map[string]struct {
		history string
		want    wire.Clock
	}{
		"nothing dropped":        {"nodes: 3; write n1 +a; write n1 -a; write n1 +b", 1},
		"only a retirement":      {"nodes: 3; authority: true; write n1 +a; wait 3s; retire n1; wait 20s; write n0 +b", 1},
		"an owned key dropped":   {"nodes: 3; report n1 50; churn n1 31; churn n1 31; wait 20s; write n2 +a", 3},
		"created again":          {"nodes: 3;" + dropped + "write n1 +a", 5},
		"overwritten":            {"nodes: 3;" + dropped + "write n1 +old", 2},
		"alone after a crash":    {"nodes: 3; partition n1;" + dropped + "power-cut n1; start n1; wait 10s; write n1 +a", 5},
		"on a node that was off": {"nodes: 20; power-cut n2;" + dropped + "start n2; wait 10s; write n2 +a", 5},
		"on a new node":          {"nodes: 3;" + dropped + "wait 20s; replace n1 n3; wait 10s; write n3 +a", 5},
	} {
		t.Run(name, func(t *testing.T) {
			h := shortHistory(t, "quota: 32;"+c.history)
			r := startRun(h.historySetup, nil)
			for _, o := range h.operations {
				r.do(o)
			}
			require.Nil(t, r.s.violation)
			require.Equal(t, h.operations, r.applied.operations)
			writes := r.writes[h.operations[len(h.operations)-1].changes[0].key]
			require.Equal(t, c.want, writes[len(writes)-1].clock)
		})
	}
}

func TestOwnedKeyDoesNotRepeatAVersionOnANewDisk(t *testing.T) {
	h := shortHistory(t, "nodes: 3; quota: 32; report n1 50; churn n1 31; churn n1 31; wait 20s; restore n1; wait 20s")
	r := startRun(h.historySetup, nil)
	for _, o := range h.operations {
		r.do(o)
	}
	n := r.machines[1]
	require.Nil(t, mainStateOf(n.proc).GetOwned(n.id, "~/load").Entry, "its tombstone is gone")
	require.NoError(t, r.s.Write(n.index, gossipstate.Mutation{Key: "~/load"}))
	require.Equal(t, wire.Clock(52), mainStateOf(n.proc).GetOwned(n.id, "~/load").Entry.Clock)
}

func TestStrictChecksExcuseOnlyALateWrite(t *testing.T) {
	const concurrent = "nodes: 3; strict: true; quota: 32; partition n2; write n2 +a; write n1 +a; write n1 -a;"
	for rest, want := range map[string]excuseCounts{
		"settle":              {"": 3},
		"churn n1 32; settle": {"": 2, deleteForgotten: 1},
	} {
		result := replayPlain(shortHistory(t, concurrent+rest))
		require.Nil(t, result.violation)
		require.Equal(t, want, result.excuses, rest)
	}
	require.Equal(t, notOrdinary, replayPlain(shortHistory(t, concurrent+"restore n2")).history.fails)
}

func TestStrictChecksNoticeALowerVersion(t *testing.T) {
	f := fleetOf(historySetup{seed: 1, nodes: 3, strict: true})
	f.form()
	f.set(f.machines[0], "a")
	f.set(f.machines[1], "a")
	f.checkHighestSettled("a", slices.MinFunc(f.writes["a"], compareVersions))
	require.Equal(t, lowerVersionWins, f.failedKind)
}

func TestPinsCountAgainstTheBudget(t *testing.T) {
	f := fleetOf(historySetup{seed: 1, nodes: 3, memory: smallMemory})
	f.form()
	writer, away := f.machines[0], f.machines[2]
	f.load(writer, 2500, 0)
	f.wait(spread)
	loaded := away.proc.Memory.Footprint()
	f.powerCut(away)
	f.unload(writer)
	f.wait(day / 4)
	f.load(writer, 2500, 0) // these fit only in place of the deleted ones

	f.start(away)
	_, stale, _ := f.s.runUntil(day/4, func() bool { return away.proc.Life.PinFootprint(mainTopicName) > 0 })
	require.True(t, stale)
	require.InEpsilon(t, 2*loaded, away.proc.Memory.Footprint(), 0.1)
	f.wait(day / 4)
	f.checkBudgets()
	require.Nil(t, f.s.violation)
	require.Equal(t, 2500, liveKeysOn(away.proc))
}

func TestUnrelatedDeleteDoesNotLiftAnOfflineWrite(t *testing.T) {
	busyKeyDeletedBy := func(node string) string {
		return strings.Repeat("write "+node+" +busy;", 10) + "write " + node + " -busy; wait 2m;"
	}
	own, aged := busyKeyDeletedBy("n1"), fmt.Sprintf("wait %s;", historyTombstoneTTL+time.Minute)
	for name, history := range map[string]string{
		"partition":            "nodes: 3;" + own + "partition n1;" + aged,
		"one of two":           "nodes: 2;" + own + "partition n1;" + aged,
		"two of five":          "nodes: 5;" + own + "partition n1 n2;" + aged + aged,
		"private":              "nodes: 3; authority: true;" + own + "partition n1;" + aged,
		"the others stop":      "nodes: 3;" + own + "stop n0; stop n2;" + aged + "partition n1; start n0; start n2;",
		"started offline":      "nodes: 3;" + own + "stop n1; partition n1;" + aged + "start n1; wait 2m;",
		"restarted offline":    "nodes: 3;" + own + "partition n1;" + aged + aged + "power-cut n1; start n1; wait 2m;",
		"deleted offline":      "nodes: 3; partition n1;" + own + aged + aged,
		"deleted by another":   "nodes: 3;" + busyKeyDeletedBy("n0") + "partition n1;" + aged + aged,
		"many deleted offline": "nodes: 3;" + own + "partition n1; wait 2m; load n1 1100; unload n1; wait 20s;",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := shortHistory(t, history+"write n1 +a; wait 20s; write n0 +a; write n0 +a; write n0 +a; settle")
			r := startRun(h.historySetup, nil)
			for _, o := range h.operations {
				r.do(o)
			}
			require.Nil(t, r.s.violation)
			writes := r.writes["a"]
			require.Len(t, writes, 4)
			require.Equal(t, wire.Clock(1), writes[0].clock)
			require.Equal(t, writes[3].clock, mainStateOf(r.machines[1].proc).Get("a").Entry.Clock)
			r.wait(2 * historyTombstoneTTL)
			require.Nil(t, mainStateOf(r.machines[1].proc).Get("busy").Entry, "the tombstone goes once the node is back")
		})
	}
}
