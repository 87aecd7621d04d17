package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Reports of refused connections shorten the timeout. Without a local check, three false accusers in a trusted network
// could have a healthy member declared dead until its next beat.
func TestFastPathNeedsALocalRefusal(t *testing.T) {
	besieged := func(t *testing.T) (*world, map[byte]*actor) {
		w, of := testbed(t, "abcd", trusting)
		w.neighbours(of['a'])
		w.quorumAgainst(of, true)
		require.Equal(t, []string{"a alive->suspect"}, w.changes())
		require.Equal(t, []Probe{{Owner: id('a'), Dial: true, Deadline: w.now.Add(DialTimeout)}}, w.table.Probes())
		return w, of
	}
	for name, c := range map[string]struct {
		finds func(w *world)
		dead  time.Duration
	}{
		"its dial is refused":     {func(w *world) { w.dialled('a', PortRefused) }, refusedTimeout},
		"its redial is refused":   {func(w *world) { w.down(id('a'), ConnectionLost); w.down(id('a'), RedialRefused) }, refusedTimeout},
		"its dial is answered":    {func(w *world) { w.dialled('a', Reached) }, DefaultConfig().SuspicionMin},
		"its dial leads nowhere":  {func(w *world) { w.dialled('a', Unreachable) }, DefaultConfig().SuspicionMin},
		"its connection is lost":  {func(w *world) { w.down(id('a'), ConnectionLost) }, DefaultConfig().SuspicionMin},
		"a neighbour was refused": {func(w *world) { w.table.Probed(id('a'), id('b'), PortRefused, w.now) }, DefaultConfig().SuspicionMin},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := besieged(t)
			c.finds(w)
			w.run(c.dead - 100*time.Millisecond)
			require.Empty(t, w.changes())
			w.run(100 * time.Millisecond)
			require.Equal(t, []string{"a suspect->dead"}, w.changes())
		})
	}
	t.Run("liars cause one dial", func(t *testing.T) {
		w, of := besieged(t)
		w.dialled('a', Reached)
		w.beat(id('a'), of['a'].beat())
		w.quorumAgainst(of, true)
		require.Equal(t, "suspect", w.status(of['a']))
		require.Empty(t, w.table.Probes())
	})
	t.Run("a member that is in on it causes few", func(t *testing.T) {
		w, of := besieged(t)
		dials := 1
		for range 2 * checkBurst {
			of['a'] = newActor('a', of['a'].digest.Generation+1)
			w.digest(of['a'])
			w.quorumAgainst(of, true)
			dials += len(w.table.Probes())
		}
		require.Equal(t, checkBurst, dials)
		require.NotZero(t, w.table.Counters().ProbesFull)
	})
	t.Run("syncs do not put off what this node has seen itself", func(t *testing.T) {
		w, of := besieged(t)
		w.dialled('a', PortRefused)
		w.sync(refusedTimeout, of['b'], 50)
		require.Equal(t, "dead", w.status(of['a']))
	})
	t.Run("a refusal is looked at again after a beat that was still on its way", func(t *testing.T) {
		w, of := besieged(t)
		w.dialled('a', PortRefused)
		w.beat(id('b'), of['a'].beat())
		w.quorumAgainst(of, true)
		require.Len(t, w.table.Probes(), 1)
		w.run(time.Second)
		require.Equal(t, "suspect", w.status(of['a']))
	})
	t.Run("where nobody is trusted nobody dials", func(t *testing.T) {
		w, of := testbed(t, "abcd")
		w.quorumAgainst(of, true)
		require.Empty(t, w.table.Probes())
	})
}

// dialled reports the result of this node's own dial to the table.
func (w *world) dialled(name byte, answer Answer) {
	w.seen = append(w.seen, w.table.Probed(id(name), w.table.self, answer, w.now)...)
}
