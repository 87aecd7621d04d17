package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLockHandoverIsTheGapBetweenConsecutiveHolders(t *testing.T) {
	gaps, err := handovers("10\n11\n11.5\n13\n13.25\n14\n")
	require.NoError(t, err)
	require.Equal(t, []float64{0.5, 0.25}, gaps)
}

func TestWritesThatHangDoNotDelayTheFirstCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Second)
		at, err := firstCommit(t.Context(), func(ctx context.Context) error {
			if time.Now().Before(elected) {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		require.NoError(t, err)
		require.Equal(t, elected, at)
	})
}
