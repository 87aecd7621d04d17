package liveness

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestRepeatedPausesDelayAccusations(t *testing.T) {
	for pauses, beats := range []time.Duration{3, 3, 6, 9, 9} { // that a neighbour may miss
		t.Run(fmt.Sprint(pauses, " pauses"), func(t *testing.T) {
			w, a := newWorld(t), newActor('a', 1)
			w.neighbours(a)
			for range pauses {
				w.now = w.now.Add(2 * time.Second)
				w.table.Tick(w.now)
			}
			w.changes()
			w.run((beats - 1) * interval)
			require.Zero(t, w.table.Counters().Probes, "it does not even ask")
			require.Empty(t, w.changes())
			w.run(3 * interval)
			require.Equal(t, []string{"a alive->suspect"}, w.changes())
		})
	}
}

// timers fires a timer at every step for d, each late by the given amount. The table's own time does not advance.
func (w *world) timers(d, step, late time.Duration) {
	now := cmp.Or(w.table.woke, epoch)
	for range d / step {
		now = now.Add(step)
		w.table.Woke(now.Add(-late), now)
	}
}

// starve raises the scheduling-lag allowance to its maximum. It stays there, because world.run reports no timers.
func (w *world) starve() {
	w.timers(time.Minute, time.Second, time.Second)
	require.Equal(w.t, MaxGrace, w.table.Grace())
}

func TestGraceFollowsTheTimers(t *testing.T) {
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
			require.Equal(t, c.grace, w.table.Grace().Round(time.Millisecond))
		})
	}
}

func TestGraceOutlastsItsCauseHoweverOftenTimersGoOff(t *testing.T) {
	for _, step := range []time.Duration{100 * time.Millisecond, interval} {
		w := newWorld(t)
		w.starve()
		w.timers(30*time.Second, step, 0)
		require.Greater(t, w.table.Grace(), MaxGrace/2)
		w.timers(40*time.Second, step, 0)
		require.Zero(t, w.table.Grace())
	}
}

func TestASurgeGivesABriefGrace(t *testing.T) {
	w := newWorld(t)
	w.table.Surge()
	require.Equal(t, SurgeGrace, w.table.Grace())
	w.timers(25*time.Second, interval, 0)
	require.Zero(t, w.table.Grace())
	w.starve()
	starved := w.table.Grace()
	w.table.Surge()
	require.Equal(t, starved, w.table.Grace())
}

func TestGraceMakesNoMoreAccusers(t *testing.T) {
	w, of := largeTestbed(t, 17)
	w.starve()
	for _, m := range w.table.order {
		if m.owner != of['m'].id() {
			require.Equal(t, w.table.isMonitor(m, 0), w.table.isMonitor(m, MaxGrace))
		}
	}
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
			w.run(MaxGrace, b)
			require.Empty(t, w.changes())
			require.Zero(t, w.table.Counters().Probes, "probes are work too")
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
	w.run(MaxGrace, of['b'])
	require.Len(t, w.member(id('a')).Accusers, 1)
	w.run(4*time.Second, of['b'])
	require.Len(t, w.member(id('a')).Accusers, 2)
}

func TestAStarvedNodeJudgesLater(t *testing.T) {
	w, of := testbed(t, "abcd")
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
	require.Equal(t, []string{"a alive->suspect", "a suspect->dead"}, w.changes())
}

const usualTimeout = 3200 * time.Millisecond // SuspicionMin and an interval

// largeTestbed returns a testbed of a, b, c and d in a network of the given size.
func largeTestbed(t *testing.T, members int) (*world, map[byte]*actor) {
	w, of := testbed(t, "abcd")
	for i := len(of); i < members; i++ {
		w.digest(newActorOf(wire.ID{byte(i), byte(i >> 8), 1}, 1, 1))
	}
	w.seen = nil
	return w, of
}

// accusedAtStart returns a node that has just started in a network of the given size and finds a quorum against one
// member.
func accusedAtStart(t *testing.T, members int, refused bool) (*world, *actor) {
	w, of := largeTestbed(t, members)
	w.quorumAgainst(of, refused)
	return w, of['a']
}

func TestCatchUpAfterStart(t *testing.T) {
	w, a := accusedAtStart(t, 1000, false)
	w.run(20 * time.Second)
	a.digest.Version++
	w.digest(a)
	require.Equal(t, []string{"a alive->suspect", "a suspect->alive"}, w.changes())
}

func TestCatchUpStartsWithTheFirstNeighbour(t *testing.T) {
	w, a := accusedAtStart(t, 1000, false)
	for _, neighbour := range []byte("bc") {
		w.run(20 * time.Second)
		w.table.NeighbourUp(id(neighbour), w.now)
	}
	require.Equal(t, "suspect", w.status(a))
	w.run(10 * time.Second)
	require.Equal(t, "dead", w.status(a))
	require.Equal(t, 20*time.Second+MaxCatchUp, w.seen[len(w.seen)-1].Timeout)
}

func TestCatchUpExemptsNeighbours(t *testing.T) {
	w, a := accusedAtStart(t, 1000, false)
	w.neighbours(a)
	for _, by := range []byte("bcd") {
		w.accuses(newActor(by, 1), w.accusation(a, false))
	}
	w.run(4 * time.Second)
	require.Equal(t, "dead", w.status(a))
}

func TestCatchUpIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		refused bool
		dead    time.Duration
	}{
		"among few":                 {5, false, BackgroundMin},
		"among many":                {1000, false, MaxCatchUp},
		"for a port that is closed": {1000, true, DefaultConfig().SuspicionMin},
	} {
		t.Run(name, func(t *testing.T) {
			w, a := accusedAtStart(t, c.members, c.refused)
			w.run(c.dead - 100*time.Millisecond)
			require.Equal(t, "suspect", w.status(a))
			w.run(100 * time.Millisecond)
			require.Equal(t, "dead", w.status(a))
		})
	}
}

// sync delivers newer digests of a by sync for d, at the given number per 100 ms.
func (w *world) sync(d time.Duration, a *actor, each int) {
	for range d / (100 * time.Millisecond) {
		for range each {
			a.digest.Version++
			_, err := w.table.Digest(a.digest, Arrival{Heard: w.now.Add(-time.Second)}, w.now)
			require.NoError(w.t, err)
		}
		w.run(100 * time.Millisecond)
	}
}

func TestSyncBacklogDelaysVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		syncs time.Duration
		each  int
		dead  time.Duration
	}{
		"not for the repair of some rumors": {time.Minute, 1, usualTimeout},
		"until they have rested":            {10 * time.Second, 3, 10*time.Second - 100*time.Millisecond + backlogMax - backlogNormal},
		"and not for ever":                  {time.Minute, 3, MaxCatchUp},
	} {
		t.Run(name, func(t *testing.T) {
			w, of := largeTestbed(t, 1000)
			w.run(MaxCatchUp)
			w.quorumAgainst(of, false)
			accused := w.now
			w.sync(c.syncs, of['b'], c.each)
			w.run(backlogMax)
			require.Equal(t, "dead", w.status(of['a']))
			require.Equal(t, c.dead, w.member(id('a')).Since.Sub(accused))
		})
	}
}

func TestAMissedAnchorIsAnnouncedAgain(t *testing.T) {
	const silence = 3 * time.Second // until a is accused
	for name, c := range map[string]struct {
		silentBefore, beatsAfter time.Duration // the renewal
		again                    bool
	}{
		"it was accused by then":     {silence, 0, true},
		"it had just fallen silent":  {0, 0, true},
		"it had had time to hear it": {0, 10 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			w, a := newWorld(t), newActor('a', 1)
			w.neighbours(a)
			w.run(c.silentBefore)
			w.self.anchor(1000)
			w.digest(w.self)
			w.run(c.beatsAfter, a)
			w.run(silence)
			require.NotEqual(t, "alive", w.status(a))
			require.False(t, w.table.MustSign(w.now), "it could not hear that either")
			w.beat(a.id(), a.beat())
			ill := w.table.Ill()
			require.Equal(t, c.again, w.table.MustSign(w.now))
			require.Equal(t, ill, w.table.Ill(), "nobody has accused this node")
			w.run(silence, a)
			require.False(t, w.table.MustSign(w.now), "once")
		})
	}
}

func TestAnAnchorIsAnnouncedAgainForANeighbourAccusedByOthers(t *testing.T) {
	for name, neighbour := range map[string]bool{"a neighbour": true, "not for a far member": false} {
		t.Run(name, func(t *testing.T) {
			w, of := testbed(t, "abcd")
			a := of['a']
			if neighbour {
				w.neighbours(a)
			}
			w.quorumAgainst(of, false)
			w.run(10 * time.Second)
			require.Equal(t, []wire.ID{id('b'), id('c'), id('d')}, w.member(a.id()).Accusers, "this node had nothing to add")
			w.self.anchor(1000)
			w.digest(w.self)
			w.beat(id('b'), a.beat())
			require.Equal(t, neighbour, w.table.MustSign(w.now))
		})
	}
}

// backFromTheDead has e, f and g declare the named members dead, and then brings them back.
func (w *world) backFromTheDead(of map[byte]*actor, names string) {
	var list []Accusation
	for _, name := range []byte(names) {
		list = append(list, w.accusation(of[name], false))
	}
	for _, by := range []byte("efg") {
		w.accuses(of[by], list...)
	}
	w.run(4 * time.Second)
	for _, name := range []byte(names) {
		require.Equal(w.t, "dead", w.status(of[name]))
		w.beat(id('e'), of[name].beat())
	}
}

func TestAPartitionedAccuserDoesNotCountAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		back, accusers string
		refused        bool
		dead           time.Duration
	}{
		"all of the quorum":         {"bcd", "bcd", false, BackgroundMin},
		"two of it":                 {"bc", "bcd", false, BackgroundMin}, // this node's own accusation replaces one
		"beside a quorum of others": {"b", "bcde", false, usualTimeout},
		"no cut closes a port":      {"bcd", "bcd", true, DefaultConfig().SuspicionMin},
	} {
		t.Run(name, func(t *testing.T) {
			w, of := testbed(t, "abcdefg")
			w.run(BackgroundMin)
			w.backFromTheDead(of, c.back)
			for _, by := range []byte(c.accusers) {
				w.accuses(of[by], w.accusation(of['a'], c.refused))
			}
			w.run(c.dead - 100*time.Millisecond)
			require.Equal(t, "suspect", w.status(of['a']))
			w.run(100 * time.Millisecond)
			require.Equal(t, "dead", w.status(of['a']))
		})
	}
}

func TestANodeRefutesPartitionedAccusersAtOnce(t *testing.T) {
	w, of := testbed(t, "abcdefg")
	w.run(BackgroundMin)
	w.backFromTheDead(of, "b")
	w.accuses(of['b'], w.accusation(w.self, false))
	require.True(t, w.table.MustSign(w.now), "it is dead on their side")
}

func TestABeatThatEndsADeathIsUrgentWithoutAccusers(t *testing.T) {
	w, of := testbed(t, "abcd")
	w.run(BackgroundMin)
	w.quorumAgainst(of, false)
	w.run(4 * time.Second)
	for _, by := range []byte("bcd") {
		w.accuses(of[by]) // they had the beat first, and their lists arrive before it
	}
	w.table.NeighbourUp(id('c'), w.now)
	require.Equal(t, "dead", w.status(of['a']))
	require.False(t, w.table.Urgent(id('c')))

	beat := of['a'].beat()
	w.beat(id('b'), beat)
	require.True(t, w.table.Urgent(id('c')), "a is dead to it as well")
	require.Contains(t, w.relayed(id('c')), beat)
}

// comeBack makes neighbours silent for a time, and then lets them beat again.
func (w *world) comeBack(silence time.Duration, neighbours ...*actor) {
	w.neighbours(neighbours...)
	w.run(silence)
	for _, a := range neighbours {
		a.next += uint32(silence / interval) // it kept beating, but the beats were not received
		w.beat(a.id(), a.beat())
	}
}

func TestCatchUpAfterPartition(t *testing.T) {
	for name, c := range map[string]struct {
		before func(w *world, x, y *actor)
		dead   time.Duration
	}{
		"two neighbours are back":   {func(w *world, x, y *actor) { w.comeBack(20*time.Second, x, y) }, MaxCatchUp},
		"two may have been stopped": {func(w *world, x, y *actor) { w.comeBack(4*time.Second, x, y) }, usualTimeout},
		"one may have slept, twice": {func(w *world, x, _ *actor) {
			w.comeBack(10*time.Second, x)
			w.comeBack(10*time.Second, x)
		}, usualTimeout},
		"two have restarted": {func(w *world, x, y *actor) {
			w.neighbours(x, y)
			w.run(20 * time.Second)
			w.neighbours(newActor('x', 2), newActor('y', 2))
		}, usualTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			w, of := largeTestbed(t, 1000)
			w.deaf = false // otherwise the local health score would extend the timeouts
			w.table.NeighbourUp(id('b'), w.now)
			w.run(MaxCatchUp)
			c.before(w, newActor('x', 1), newActor('y', 1))
			w.quorumAgainst(of, false)
			w.run(c.dead - 100*time.Millisecond)
			require.Equal(t, "suspect", w.status(of['a']))
			w.run(100 * time.Millisecond)
			require.Equal(t, "dead", w.status(of['a']))
		})
	}
}

func TestFlappingNeighboursCannotDelayAVerdictForever(t *testing.T) {
	w, of := largeTestbed(t, 1000)
	x, y := newActor('x', 1), newActor('y', 1)
	w.deaf = false
	w.table.NeighbourUp(id('b'), w.now)
	w.run(MaxCatchUp)
	w.comeBack(10*time.Second, x, y)
	w.quorumAgainst(of, false)
	accused := w.now
	for range 10 {
		w.comeBack(10*time.Second, x, y)
	}
	require.Equal(t, "dead", w.status(of['a']))
	require.Equal(t, MaxCatchUp, w.member(id('a')).Since.Sub(accused))
}

func TestALateQuorumRestartsTheTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		without time.Duration // a quorum
		refused bool
		dead    time.Duration
	}{
		"a little late is in time": {5 * time.Second, false, 5 * time.Second},
		"after a cut":              {18 * time.Second, false, 18*time.Second + usualTimeout},
		"not for ever":             {29 * time.Second, false, MaxCatchUp},
		"no cut closes a port":     {18 * time.Second, true, 18 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w, of := largeTestbed(t, 1000)
			w.run(MaxCatchUp)
			said, accused := w.accusation(of['a'], c.refused), w.now
			w.accuses(of['b'], said)
			w.accuses(of['c'], said)
			w.run(c.without)
			w.accuses(of['d'], said)
			w.run(usualTimeout)
			require.Equal(t, "dead", w.status(of['a']))
			require.Equal(t, c.dead, w.member(id('a')).Since.Sub(accused))
		})
	}
}

func TestAPauseExtendsTheTimeoutOfALateQuorum(t *testing.T) {
	w, of := largeTestbed(t, 1000)
	w.run(MaxCatchUp)
	w.accuses(of['b'], w.accusation(of['a'], false))
	w.run(10 * time.Second)
	w.quorumAgainst(of, false)
	w.now = w.now.Add(10 * time.Second)
	w.run(time.Second)
	require.Equal(t, "suspect", w.status(of['a']), "what refutes it may wait to be read")
}
