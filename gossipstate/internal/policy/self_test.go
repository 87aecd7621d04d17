package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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

func TestOnlyTheOlderDuplicateRaisesItsGeneration(t *testing.T) {
	s := Self{Generation: 1000}
	require.False(t, s.Writable())
	s.Publish(time.Second)
	require.True(t, s.Writable())
	require.True(t, s.MayMoveAbove(5000))
	require.False(t, s.MayMoveAbove(1001), "an older process has moved above this one")
	s.Generation, s.Moved = 5001, true
	require.True(t, s.MayMoveAbove(9000), "a peer has the digest of yet another earlier process")
	require.False(t, s.MayMoveAbove(5002), "a running process has answered the move")
	require.False(t, s.MayMoveAbove(5001), "another process has made the same move")
}
