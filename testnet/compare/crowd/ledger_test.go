package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAChangeCountsWhenAllObserversHaveItOrALaterOneOfItsKey(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	l := newLedger(2)
	first, other, second := l.add("a", at(0)), l.add("b", at(0)), l.add("a", at(1))
	l.arrived(0, first, at(1))
	l.arrived(0, other, at(1))
	l.arrived(0, second, at(2))
	l.arrived(0, second, at(3))
	times, missing := l.times(0)
	require.Empty(t, times)
	require.Equal(t, 3, missing)

	l.arrived(1, second, at(5))
	l.arrived(1, first, at(9))
	times, missing = l.times(0)
	require.Equal(t, []time.Duration{4 * time.Second, 5 * time.Second}, times)
	require.Equal(t, 1, missing)
	_, missing = l.times(2)
	require.Zero(t, missing)
}
