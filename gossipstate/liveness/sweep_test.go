package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSweepsSuspectAnUndialableMemberOnlyOnce(t *testing.T) {
	w := refutedInASweep(t)
	w.smallFailure()
	w.run(2 * sweepPeriod)
	require.Empty(t, w.changes())
}

func (w *world) smallFailure() {
	for range sweepDeaths {
		w.table.scheduleSweep(w.now)
	}
}

func TestSingleDeathsStartNoSweep(t *testing.T) {
	w, _ := largeTestbed(t, 100)
	w.table.cfg.Trusting = true
	for i := range 3 {
		w.table.scheduleSweep(w.now.Add(time.Duration(i) * (massWindow + time.Second)))
		require.Zero(t, w.table.sweep.due)
	}
}

// refutedInASweep returns a testbed whose successor n was alive although a sweep could not reach it.
func refutedInASweep(t *testing.T) *world {
	w, _ := largeTestbed(t, 100)
	w.table.cfg.Trusting, w.deaf = true, false
	successor := newActor('n', 1)
	successor.digest.BeatT0 = uint64(w.now.UnixMilli())
	w.digest(successor)
	w.changes()

	w.smallFailure()
	w.run(2 * time.Second)
	w.beat(id('a'), successor.chain.Beat(3))
	require.Equal(t, []string{"n alive->suspect", "n suspect->alive"}, w.changes())
	return w
}

func TestMassFailureSweepsAnUndialableMemberOnceMore(t *testing.T) {
	w := refutedInASweep(t)
	n := w.table.members[id('n')]
	massFailure := func(at time.Time) {
		for range 20 {
			w.table.scheduleSweep(at)
		}
		w.table.advanceSweep(at)
	}
	w.run(massSweepGap)
	massFailure(w.now)
	require.NotSame(t, n, w.table.sweep.target, "it has just answered")
	massFailure(w.now.Add(massWindow))
	require.Same(t, n, w.table.sweep.target)
}

func TestProbeThatFailedInAnOutageIsRepeated(t *testing.T) {
	w := refutedInASweep(t)
	other := w.table.members[id('b')]
	w.table.setStatus(other, Dead, transitionDetails{inherited: true}, w.now)
	w.table.refute(other, 0, other.owner, "a newer beat", w.now)
	w.smallFailure()
	w.run(sweepPeriod + 2*time.Second)
	require.Contains(t, w.changes(), "n alive->suspect")
}
