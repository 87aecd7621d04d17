package testnet

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDefaultDeadlineFollowsProgressButNotFlapping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shown Progress
		ctx, tracker, cancel := Options{Progress: func(p Progress) { shown = p }}.withDeadline(t.Context(), 3)
		defer cancel()
		fixed, fixedTracker, cancel := Options{Deadline: time.Minute}.withDeadline(t.Context(), 3)
		defer cancel()
		for range 3 {
			synctest.Sleep(defaultDeadline - time.Second)
			tracker.nodeReady()
			fixedTracker.nodeReady()
		}
		require.NoError(t, ctx.Err())
		require.Error(t, fixed.Err())

		for i := range 4 {
			tracker.surveyed([]Node{{MembersAlive: 3}, {MembersAlive: 3}, {MembersAlive: 2 - i%2}}, 1)
			synctest.Sleep(defaultDeadline / 2)
		}
		require.ErrorIs(t, context.Cause(ctx), errDeadline)
		require.Equal(t, Progress{Nodes: 3, Ready: 3, Agreeing: 2, Seen: 8}, shown)
	})
}
