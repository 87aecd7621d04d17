package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// woke has n timers go off late by that much.
func (w *world) woke(n int, late time.Duration) {
	for range n {
		w.table.Woke(late)
	}
}

// starve gives the node all the grace that it can have. It keeps that, since world.run tells of no timers.
func (w *world) starve() {
	w.woke(100, time.Second)
	require.Equal(w.t, MaxGrace, w.table.Grace())
}

func TestGraceFollowsTheTimers(t *testing.T) {
	for name, c := range map[string]struct {
		timers int
		late   time.Duration
		grace  time.Duration
	}{
		"early":          {1000, -time.Second, 0},
		"a busy machine": {1000, 50 * time.Millisecond, 0},
		"one long pause": {1, time.Hour, 0},
		"short of time":  {1000, 125 * time.Millisecond, 8 * time.Second},
		"always stalled": {1000, time.Hour, MaxGrace},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.woke(c.timers, c.late)
			require.Equal(t, c.grace, w.table.Grace().Round(time.Millisecond))
		})
	}
}

func TestGraceOutlastsItsCauseAndEnds(t *testing.T) {
	w := newWorld(t)
	w.starve()
	w.woke(60, 0)
	require.Greater(t, w.table.Grace(), MaxGrace/2)
	w.woke(80, 0)
	require.Zero(t, w.table.Grace())
}

func TestAStarvedNodeAsksAndAccusesLater(t *testing.T) {
	for name, lose := range map[string]func(*world, *actor){
		"beats stop":             func(*world, *actor) {},
		"a redial has no answer": func(w *world, a *actor) { w.down(a.id(), ConnectionLost); w.down(a.id(), RedialUnanswered) },
	} {
		t.Run(name, func(t *testing.T) {
			w, a, b := newWorld(t), newActor('a', 1), newActor('b', 1)
			w.neighbours(a, b)
			w.starve()
			lose(w, a)
			w.run(MaxGrace, b)
			require.Empty(t, w.story())
			require.Zero(t, w.table.Counters().Probes, "probes are work too")
			w.run(2500*time.Millisecond, b)
			require.Equal(t, []string{"a alive->suspect"}, w.story())
		})
	}
}

func TestAStarvedNodeConfirmsLater(t *testing.T) {
	w, of := court(t, "ab")
	w.deaf = false
	w.neighbours(of['a'], of['b'])
	w.starve()
	w.accuses(of['b'], w.said(of['a'], false))
	w.run(MaxGrace, of['b'])
	require.Equal(t, 1, len(w.member(id('a')).Accusers))
	w.run(4*time.Second, of['b'])
	require.Equal(t, 2, len(w.member(id('a')).Accusers))
}

func TestAStarvedNodeJudgesLater(t *testing.T) {
	w, of := court(t, "abcd")
	w.neighbours(of['a'], of['b'], of['c'], of['d'])
	w.starve()
	w.quorumAgainst(of, false)
	w.run(2*MaxGrace, of['b'], of['c'], of['d'])
	require.Equal(t, "suspect", w.status(of['a']))
	w.run(10*time.Second, of['b'], of['c'], of['d'])
	require.Equal(t, "dead", w.status(of['a']))
}

func TestAStarvedNodeBelievesAClosedPortAtOnce(t *testing.T) {
	w, a := newWorld(t, trusting), newActor('a', 1)
	w.neighbours(a)
	w.starve()
	w.down(a.id(), ConnectionLost)
	w.down(a.id(), RedialRefused)
	w.run(RefusedTimeout)
	require.Equal(t, []string{"a alive->suspect", "a suspect->dead"}, w.story())
}
