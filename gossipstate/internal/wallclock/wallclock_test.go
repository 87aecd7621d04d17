package wallclock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

const month, checkWithin = 30 * 24 * time.Hour, time.Minute

var start = time.Unix(1e9, 0)

func at(uptime, stepped time.Duration) Reading { return Reading{start.Add(uptime + stepped), uptime} }

func TestPure(t *testing.T) { puretest.Check(t, ".") }

func TestClockIsUncheckedUntilItIsCompared(t *testing.T) {
	require.False(t, New(time.Minute, checkWithin, start).Judge(at(checkWithin, 0)).Unchecked)
	g := New(time.Minute, checkWithin, start)
	require.True(t, g.Judge(at(0, 0)).Unchecked)
	g.Compared(month, at(0, 0))
	g.Alone()
	require.Equal(t, start.Add(skewLasts/2-month), g.Judge(at(skewLasts/2, 0)).Agreed)
	require.False(t, g.Judge(at(skewLasts, 0)).Suspect())
}

func TestStepCountsAsSkewBeforeTheNeighboursShowIt(t *testing.T) {
	for _, step := range []time.Duration{month, -month} {
		g, stepped := New(time.Minute, checkWithin, start), at(time.Second, step)
		g.Compared(0, at(0, 0))
		g.Compared(0, stepped)
		earlier := at(time.Second, min(0, step)).Wall
		want := Verdict{
			Skewed: true, Own: stepped.Wall, Agreed: earlier,
			Uptime: time.Second, Compared: true, Correction: max(0, transitAllowance-step),
		}
		require.Equal(t, want, g.Judge(stepped))
		g.Compared(0, at(time.Minute, step))
		require.False(t, g.Judge(at(time.Minute, step)).Skewed, "the step was a correction")
	}
}

func TestNetworkOfOneFollowsItsClock(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Alone()
	require.False(t, g.Judge(at(0, month)).Skewed)
}

func TestExpiryNeverMovesEarlier(t *testing.T) {
	for ahead, want := range map[time.Duration]time.Duration{-time.Second: 0, -time.Hour: time.Hour + transitAllowance, time.Hour: 0} {
		g := New(time.Minute, checkWithin, start)
		g.Compared(ahead, at(0, 0))
		require.Equal(t, want, g.Judge(at(0, 0)).Correction, ahead)
	}
}

func TestAssumedLeadLastsUntilTheFirstComparison(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Assume(month)
	g.Alone()
	require.Equal(t, start.Add(-month), g.Judge(at(0, 0)).Agreed)
	require.Zero(t, g.Judge(at(0, 0)).Correction)
	g.Compared(0, at(0, 0))
	require.Equal(t, start, g.Judge(at(0, 0)).Agreed)
}

func TestFollowedTimeReplacesTheLead(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Assume(month)
	g.Follow(start, at(0, 0))
	require.Equal(t, start, g.Judge(at(0, 0)).Agreed)
}

func TestFollowedTimeOutlastsStepsAndAbsences(t *testing.T) {
	for _, ahead := range []time.Duration{month, -month} {
		g := New(time.Minute, checkWithin, start)
		g.Alone()
		g.Follow(start.Add(-ahead), at(0, 0))
		require.Equal(t, start.Add(2*skewLasts-ahead), g.Judge(at(2*skewLasts, time.Hour)).Agreed)
		g.Compared(0, at(3*skewLasts, time.Hour)) // it has become a member
		require.Equal(t, at(3*skewLasts, time.Hour).Wall, g.Judge(at(3*skewLasts, time.Hour)).Agreed)
	}
}

func TestOnlyLiveNeighboursVoteOnTheTime(t *testing.T) {
	for name, c := range map[string]struct {
		member liveness.Member
		votes  bool
	}{
		"a live neighbour":  {liveness.Member{Neighbour: true, ClockKnown: true, Status: liveness.Alive}, true},
		"a dead neighbour":  {liveness.Member{Neighbour: true, ClockKnown: true, Status: liveness.Dead}, false},
		"a relayed reading": {liveness.Member{ClockKnown: true, Status: liveness.Alive}, false},
		"no reading yet":    {liveness.Member{Neighbour: true, Status: liveness.Alive}, false},
	} {
		g := New(time.Minute, checkWithin, start)
		g.CompareWith([]liveness.Member{c.member}, false, at(0, 0))
		require.Equal(t, c.votes, !g.Judge(at(0, 0)).Unchecked, name)
	}
}
