package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// accusedAtStart is a node that has just started among so many members, and finds a quorum against one of them.
func accusedAtStart(t *testing.T, members int, refused bool) (*world, *actor) {
	w, of := court(t, "abcd")
	for i := len(of); i < members; i++ {
		w.digest(newActorOf(wire.ID{byte(i), byte(i >> 8), 1}, 1, 1))
	}
	w.seen = nil
	for _, by := range []byte("bcd") {
		w.accuses(of[by], w.said(of['a'], refused))
	}
	return w, of['a']
}

func TestANodeThatStartsWaitsForRefutationsThatItMissed(t *testing.T) {
	w, a := accusedAtStart(t, 1000, false)
	w.run(20 * time.Second)
	a.digest.Version++
	w.digest(a)
	require.Equal(t, []string{"a alive->suspect", "a suspect->alive"}, w.story())
}

func TestANodeThatStartsCatchesUpFromItsFirstNeighbourOn(t *testing.T) {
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

func TestANodeThatStartsJudgesItsNeighboursAtOnce(t *testing.T) {
	w, a := accusedAtStart(t, 1000, false)
	w.neighbours(a)
	for _, by := range []byte("bcd") {
		w.accuses(newActor(by, 1), w.said(a, false))
	}
	w.run(4 * time.Second)
	require.Equal(t, "dead", w.status(a))
}

func TestANodeThatStartsDoesNotWaitForLong(t *testing.T) {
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
