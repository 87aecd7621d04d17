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
		got := g.Judge(stepped)
		got.Corrections = nil
		want := Verdict{Skewed: true, Own: stepped.Wall, Agreed: earlier, Likely: earlier, Steady: stepped.Wall}
		require.Equal(t, want, got)
		g.Compared(0, 1, at(time.Minute, step))
		require.False(t, g.Judge(at(time.Minute, step)).Skewed, "the step was a correction")
	}
}

func TestNetworkOfOneFollowsItsClock(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Alone()
	require.False(t, g.Judge(at(0, month)).Skewed)
}

func correctionAt(g *Guard, now Reading) time.Duration {
	add, _ := g.Judge(now).Corrections.ForWrite(now.Wall)
	return add
}

func TestExpiryMovesOnlyLater(t *testing.T) {
	for _, c := range []struct {
		ahead      time.Duration
		neighbours int
		want       time.Duration
	}{
		{time.Second, 2, 0},
		{-time.Hour, 1, time.Hour}, {-time.Hour, 2, time.Hour},
		{time.Hour, 1, 0}, {time.Hour, 2, 0},
	} {
		g := New(time.Minute, checkWithin, start)
		g.Compared(c.ahead, c.neighbours, at(0, 0))
		require.Equal(t, c.want, correctionAt(g, at(0, 0)), "%+v", c)
	}

	g := New(time.Minute, checkWithin, start)
	g.Compared(0, 2, at(0, 0))
	require.Zero(t, correctionAt(g, at(time.Second, month)), "after a suspension, the step is right")
}

func TestEachWriteKeepsItsCorrectionUntilThatIsForgotten(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	for i := 1; i <= maxCorrections; i++ {
		now := at(time.Duration(i)*time.Second, 0)
		g.Compared(-time.Duration(i)*time.Hour, 2, now)
		all := g.Judge(now).Corrections
		add, known := all.At(now.Wall) // written just before the comparison
		require.True(t, known)
		require.Equal(t, time.Duration(i-1)*time.Hour, add)
		add, written := all.ForWrite(now.Wall) // and just after it
		later, _ := all.At(written)
		require.Equal(t, time.Duration(i)*time.Hour, add)
		require.Equal(t, add, later)
		_, known = all.At(start)
		require.Equal(t, i < maxCorrections, known)
	}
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
