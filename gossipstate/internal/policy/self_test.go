package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestBeatsAreDueAtWholeMultiplesOfTheIntervalByTheWallClock(t *testing.T) {
	const interval = 700 * time.Millisecond
	now := time.Unix(1_700_000_000, 0)
	wall := now.Add(time.Hour + 123*time.Millisecond)
	s := Self{Generation: 7}
	require.Zero(t, s.Beat(now))
	s.Publish(interval)
	s.RenewChain([16]byte{1}, 100, now, wall)
	require.EqualValues(t, 1, s.Beat(now))
	require.Zero(t, wall.Add(s.T0.Sub(now)).UnixNano()%int64(interval))
	require.EqualValues(t, 100, s.Beat(now.Add(time.Hour)))
}

// meet lets s see a digest of generation seen, and reports whether it may go on. Its fresh generation is 100 above that.
func meet(s *Self, seen gossipstate.Generation, now time.Time) bool {
	next, ok := s.MoveAbove(seen, seen+100, now)
	if ok {
		s.Generation = next
	}
	return ok
}

func TestOfTwoRunningDuplicatesTheLaterOneStops(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, generation := range map[string]gossipstate.Generation{"started later": 5000, "cloned with its memory": 1000} {
		older, later := &Self{Generation: 1000}, &Self{Generation: generation}
		if generation == older.Generation {
			require.True(t, meet(later, older.Generation, now))
		}
		require.True(t, meet(older, later.Generation, now), name)
		require.True(t, meet(later, older.Generation, now), name)
		require.True(t, meet(older, later.Generation, now), name)
		require.False(t, meet(later, older.Generation, now), name)
		require.True(t, older.Contested, name)
	}
}

func TestRevertsInAnyOrderNeverStopAProcess(t *testing.T) {
	now := time.Unix(1e9, 0)
	for order := range 1 << 12 {
		running := Self{Generation: 1000}
		snapshots := [2]Self{running, running}
		for step := range 6 { // each reverts to one snapshot, and then saves the result as that one or not at all
			newest, choice := running.Generation, order>>(2*step)
			now = now.Add(2 * answerWithin)
			running = snapshots[choice&1]
			require.True(t, meet(&running, newest, now))
			require.False(t, running.Contested)
			if choice&2 != 0 {
				snapshots[choice&1] = running
			}
		}
	}
}
