package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// starve raises the scheduling-lag allowance to its maximum.
func (w *world) starve() { w.table.SetGrace(MaxGrace) }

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
