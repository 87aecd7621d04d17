package wallclock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/puretest"
)

const month, checkWithin = 30 * 24 * time.Hour, time.Minute

var start = time.Unix(1e9, 0)

func at(uptime, stepped time.Duration) Reading { return Reading{start.Add(uptime + stepped), uptime} }

func TestPure(t *testing.T) { puretest.Check(t, ".") }

func TestClockIsUncheckedUntilItIsCompared(t *testing.T) {
	require.False(t, New(time.Minute, checkWithin, start).Judge(at(checkWithin, 0)).Unchecked)
	g := New(time.Minute, checkWithin, start)
	require.True(t, g.Judge(at(0, 0)).Unchecked)
	g.Compared(month, 1, at(0, 0))
	g.Alone()
	require.Equal(t, start.Add(skewLasts/2-month), g.Judge(at(skewLasts/2, 0)).Agreed)
	require.False(t, g.Judge(at(skewLasts, 0)).Suspect())
}

func TestStepCountsAsSkewBeforeTheNeighboursShowIt(t *testing.T) {
	for _, step := range []time.Duration{month, -month} {
		g, stepped := New(time.Minute, checkWithin, start), at(time.Second, step)
		g.Compared(0, 1, at(0, 0))
		g.Compared(0, 1, stepped)
		earlier := at(time.Second, min(0, step)).Wall
		want := Verdict{
			Skewed: true, Own: stepped.Wall, Agreed: earlier, Likely: earlier,
			Uptime: time.Second, Compared: true, Correction: max(0, transitAllowance-step),
		}
		require.Equal(t, want, g.Judge(stepped))
		g.Compared(0, 1, at(time.Minute, step))
		require.False(t, g.Judge(at(time.Minute, step)).Skewed, "the step was a correction")
	}
}

func TestNetworkOfOneFollowsItsClock(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Alone()
	require.False(t, g.Judge(at(0, month)).Skewed)
}

func TestExpiryMovesEarlierOnlyIfSeveralNeighboursAgree(t *testing.T) {
	for _, c := range []struct {
		ahead      time.Duration
		neighbours int
		want       time.Duration
	}{
		{time.Second, 2, 0},
		{-time.Hour, 1, time.Hour + transitAllowance}, {-time.Hour, 2, time.Hour + transitAllowance},
		{time.Hour, 1, 0}, {time.Hour, 2, -time.Hour + transitAllowance},
	} {
		g := New(time.Minute, checkWithin, start)
		g.Compared(c.ahead, c.neighbours, at(0, 0))
		require.Equal(t, c.want, g.Judge(at(0, 0)).Correction, "%+v", c)
	}

	g := New(time.Minute, checkWithin, start)
	g.Compared(0, 2, at(0, 0))
	require.Zero(t, g.Judge(at(time.Second, month)).Correction, "after a suspension, the step is right")
}

func TestLeadLastsUntilANeighbourShowsASmallerOne(t *testing.T) {
	measured, resumed := New(time.Minute, checkWithin, start), New(time.Minute, checkWithin, start)
	measured.Compared(month, 2, at(0, 0))
	resumed.Resume(measured.Judge(at(0, 0)).Lead)
	require.Equal(t, start.Add(-month), resumed.Judge(at(0, 0)).Agreed)
	require.Zero(t, resumed.Judge(at(0, 0)).Correction, "the clock may have been corrected while the node was down")

	for _, g := range []*Guard{measured, resumed} {
		g.Alone()
		later := at(2*skewLasts, 0)
		require.Equal(t, later.Wall.Add(-month), g.Judge(later).Agreed)
		require.Zero(t, g.Judge(later).Correction, "the clock may have drifted back")
		g.Compared(0, 1, later)
		require.Equal(t, later.Wall, g.Judge(later).Agreed)
		require.Zero(t, g.Judge(later).Lead)
	}
}

func TestOnlyAStepBackChangesTheLead(t *testing.T) {
	for step, want := range map[time.Duration]time.Duration{month: 2 * time.Hour, -time.Hour: time.Hour, -month: 0} {
		g := New(time.Minute, checkWithin, start)
		g.Compared(2*time.Hour, 2, at(0, 0))
		require.Equal(t, want, g.Judge(at(time.Second, step)).Lead, step)
	}
}

func TestFollowedTimeReplacesTheLead(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Resume(month)
	g.Follow(start, at(0, 0))
	require.Equal(t, start, g.Judge(at(0, 0)).Agreed)
}

func TestFollowedTimeOutlastsStepsAndAbsences(t *testing.T) {
	for _, ahead := range []time.Duration{month, -month} {
		g := New(time.Minute, checkWithin, start)
		g.Alone()
		g.Follow(start.Add(-ahead), at(0, 0))
		require.Equal(t, start.Add(2*skewLasts-ahead), g.Judge(at(2*skewLasts, time.Hour)).Agreed)
		g.Compared(0, 2, at(3*skewLasts, time.Hour)) // it has become a member
		require.Equal(t, at(3*skewLasts, time.Hour).Wall, g.Judge(at(3*skewLasts, time.Hour)).Agreed)
	}
}
