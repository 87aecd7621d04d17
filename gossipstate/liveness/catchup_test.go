package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const usualTimeout = 3200 * time.Millisecond // SuspicionMin plus one beat interval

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
		silentBefore, beatsAfter time.Duration // durations before and after the chain is renewed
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
			require.Equal(t, c.again, w.table.MustSign(w.now))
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

// backFromTheDead makes e, f and g declare the named members dead, and then revives those members.
func (w *world) backFromTheDead(of map[byte]*actor, names string) {
	var list []Accusation
	for _, name := range []byte(names) {
		list = append(list, w.accusation(of[name], false))
	}
	for _, by := range []byte("efg") {
		w.accuses(of[by], list...)
	}
	w.run(3500 * time.Millisecond)
	w.table.Probed(id('a'), w.table.self, Reached, w.now) // three deaths start a sweep, which ends at the second answer
	w.run(100 * time.Millisecond)
	w.table.Probed(id('e'), w.table.self, Reached, w.now)
	w.run(400 * time.Millisecond)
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
			w.deaf = false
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
		without time.Duration // how long the accusers stay short of a quorum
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
