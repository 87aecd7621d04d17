package liveness

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// timers fires a timer at every step for d, each late by the given amount. The table's own time does not advance.
func (w *world) timers(d, step, late time.Duration) {
	now := cmp.Or(w.table.woke, epoch)
	for range d / step {
		now = now.Add(step)
		w.table.wokeAt(now.Add(-late), now)
	}
}

// starve raises the scheduling-lag allowance to its maximum. It stays there, because world.run reports no timers.
func (w *world) starve() {
	w.timers(time.Minute, time.Second, time.Second)
	require.Equal(w.t, MaxGrace, w.table.currentGrace())
	require.Equal(w.t, 3, w.table.healthScore())
}

func TestLagAllowanceFollowsTimerLateness(t *testing.T) {
	for name, c := range map[string]struct{ step, late, grace time.Duration }{
		"early":          {time.Second, -time.Second, 0},
		"a busy machine": {time.Second, 50 * time.Millisecond, 0},
		"one long pause": {time.Hour, time.Hour, 0},
		"short of time":  {time.Second, 125 * time.Millisecond, 8 * time.Second},
		"always stalled": {time.Minute, time.Minute, MaxGrace},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.timers(time.Hour, c.step, c.late)
			require.Equal(t, c.grace, w.table.currentGrace().Round(time.Millisecond))
		})
	}
}

func TestLagAllowanceOutlastsTheLagAtAnyTimerRate(t *testing.T) {
	for _, step := range []time.Duration{100 * time.Millisecond, interval} {
		w := newWorld(t)
		w.starve()
		w.timers(30*time.Second, step, 0)
		require.Greater(t, w.table.currentGrace(), MaxGrace/2)
		w.timers(40*time.Second, step, 0)
		require.Zero(t, w.table.currentGrace())
	}
}

func TestLoadSurgeGivesABriefLagAllowance(t *testing.T) {
	w := newWorld(t)
	w.table.surge()
	require.Equal(t, surgeGrace, w.table.currentGrace())
	w.timers(25*time.Second, interval, 0)
	require.Zero(t, w.table.currentGrace())
	w.starve()
	starved := w.table.currentGrace()
	w.table.surge()
	require.Equal(t, starved, w.table.currentGrace())
}

func TestAStarvedNodeProbesAndAccusesLater(t *testing.T) {
	for name, lose := range map[string]func(*world, *actor){
		"beats stop":             func(*world, *actor) {},
		"a redial has no answer": func(w *world, a *actor) { w.down(a.id(), ConnectionLost); w.down(a.id(), RedialUnanswered) },
	} {
		t.Run(name, func(t *testing.T) {
			w, a, b := newWorld(t), newActor('a', 1), newActor('b', 1)
			w.neighbours(a, b)
			w.starve()
			lose(w, a)
			w.run(MaxGrace/2, b)
			require.Zero(t, w.table.Counters().Probes, "probes are work too")
			w.run(MaxGrace/2, b)
			require.Empty(t, w.changes())
			w.run(MissedBeats*interval+jitterMin, b)
			require.Equal(t, []string{"a alive->suspect"}, w.changes())
		})
	}
}

func TestAStarvedNodeConfirmsLater(t *testing.T) {
	w, of := testbed(t, "ab")
	w.deaf = false
	w.neighbours(of['a'], of['b'])
	w.starve()
	w.accuses(of['b'], w.accusation(of['a'], false))
	w.run(MaxGrace*3/2, of['b'])
	require.Len(t, w.member(id('a')).Accusers, 1)
	w.run(5*time.Second, of['b'])
	require.Len(t, w.member(id('a')).Accusers, 2)
}

func TestStarvedNodeDeclaresDeathLater(t *testing.T) {
	w, of := testbed(t, "abcd")
	w.neighbours(of['a'], of['b'], of['c'], of['d'])
	w.starve()
	w.quorumAgainst(of, false)
	w.run(MaxGrace*3/2, of['b'], of['c'], of['d'])
	require.Equal(t, "suspect", w.status(of['a']))
	w.run(10*time.Second, of['b'], of['c'], of['d'])
	require.Equal(t, "dead", w.status(of['a']))
}

func TestStarvedNodeActsOnAClosedPortAtOnce(t *testing.T) {
	w, a := newWorld(t, trusting), newActor('a', 1)
	w.neighbours(a)
	w.starve()
	w.down(a.id(), ConnectionLost)
	w.down(a.id(), RedialRefused)
	w.run(refusedTimeout)
	require.Equal(t, []string{"a alive->suspect", "a suspect->dead"}, w.changes())
}
