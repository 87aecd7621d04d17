package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyRecentWaitsForACoreCountAsStarvation(t *testing.T) {
	starved := schedulerTimes{ran: time.Second, waited: time.Minute}
	require.True(t, starved.isStarvedSince(schedulerTimes{}))
	busy := schedulerTimes{ran: 5 * time.Second, waited: time.Minute + 5*time.Second}
	require.False(t, busy.isStarvedSince(starved))
	require.False(t, busy.isStarvedSince(busy))
}
