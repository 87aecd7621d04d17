package load

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

var start = time.Unix(1_700_000_000, 0)

func TestShortWaitsLeaveTheMeterIdleAtAnyRate(t *testing.T) {
	var m Meter
	now := start
	for range 10_000 {
		now = now.Add(time.Millisecond)
		m.Woke(now, Busy/2, now)
	}
	require.Zero(t, m.Lag(now))
	require.Zero(t, m.Grace())
}

func TestStarvationShowsAtOnceAndFades(t *testing.T) {
	var m Meter
	m.Woke(start, Starved, start)
	require.Equal(t, Starved, m.Lag(start))
	require.Equal(t, 2*time.Second, m.Grace())
	for passed := time.Second; passed <= 30*time.Second; passed += time.Second {
		now := start.Add(passed)
		m.Woke(now, 0, now)
		require.Equal(t, passed < 3*time.Second, m.Lag(now) > 0, passed)
		require.Equal(t, passed < 4*time.Second, m.Grace() > 0, passed)
	}
}

func TestOnePauseIsNotStarvation(t *testing.T) {
	var m Meter
	m.Woke(start, 0, start.Add(time.Hour))
	require.Zero(t, m.Grace())
}

func TestGraceGrowsWithTheWaitAndWithItsDuration(t *testing.T) {
	var sudden Meter
	sudden.Woke(start, time.Second, start)
	require.Equal(t, 8*time.Second, sudden.Grace())

	var periodic, lasting Meter
	for passed := time.Duration(0); passed < 2*time.Minute; passed += 100 * time.Millisecond {
		now := start.Add(passed)
		lasting.Woke(now, Starved, now)
		if passed%(10*time.Second) < 500*time.Millisecond {
			periodic.Woke(now, 2*Starved, now)
		} else {
			periodic.Woke(now, 0, now)
		}
		if passed%(10*time.Second) >= 5*time.Second {
			require.Zero(t, periodic.Grace(), "between two bursts, at %v", passed)
		}
	}
	require.Equal(t, 8*time.Second, lasting.Grace().Round(time.Millisecond))
}

// A slow connection delays acknowledgements, which gives a grace. It must still be reported as slow.
func TestCongestionGivesGraceButIsNotStarvation(t *testing.T) {
	var congested, starved Meter
	congested.Starve()
	congested.Woke(start, 0, start)
	require.Positive(t, congested.Grace())
	require.False(t, congested.WasStarved())

	for passed := time.Duration(0); passed < time.Minute; passed += time.Second {
		starved.Woke(start.Add(passed), 0, start.Add(passed+Starved))
	}
	require.True(t, starved.WasStarved())
}

// fireTimers fires a timer at every step for d, each late by the given amount.
func fireTimers(m *Meter, d, step, late time.Duration) {
	now := cmp.Or(m.woke, start)
	for range d / step {
		now = now.Add(step)
		m.Woke(now.Add(-late), 0, now)
	}
}

func TestGraceFollowsTheLatenessOfTimers(t *testing.T) {
	for name, c := range map[string]struct{ step, late, grace time.Duration }{
		"early":          {time.Second, -time.Second, 0},
		"a busy machine": {time.Second, 50 * time.Millisecond, 0},
		"short of time":  {time.Second, 125 * time.Millisecond, 8 * time.Second},
		"always stalled": {time.Minute, time.Minute, MaxGrace},
	} {
		var m Meter
		fireTimers(&m, time.Hour, c.step, c.late)
		require.Equal(t, c.grace, m.Grace().Round(time.Millisecond), name)
	}
}

func TestGraceOutlastsTheLagAtAnyTimerRate(t *testing.T) {
	for _, step := range []time.Duration{100 * time.Millisecond, time.Second} {
		var m Meter
		fireTimers(&m, time.Minute, time.Second, time.Second)
		fireTimers(&m, 30*time.Second, step, 0)
		require.Greater(t, m.Grace(), MaxGrace/2)
		fireTimers(&m, 40*time.Second, step, 0)
		require.Zero(t, m.Grace())
	}
}
