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
		require.Equal(t, Verdict{Skewed: true, Own: stepped.Wall, Agreed: earlier, Steady: stepped.Wall}, g.Judge(stepped))
		g.Compared(0, at(time.Minute, step))
		require.False(t, g.Judge(at(time.Minute, step)).Skewed, "the step was a correction")
	}
}

func TestNetworkOfOneFollowsItsClock(t *testing.T) {
	g := New(time.Minute, checkWithin, start)
	g.Alone()
	require.False(t, g.Judge(at(0, month)).Skewed)
}
