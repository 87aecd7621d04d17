package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"
)

func TestTheWindowWidensUnderLoadAndShrinksAgain(t *testing.T) {
	var p RumorWindow
	for _, step := range []struct {
		size       int
		took, want time.Duration
	}{
		{100, 0, PublishEvery},
		{LargeRumor - 1, 0, PublishEvery},
		{LargeRumor, 0, 2 * PublishEvery},
		{LargeRumor, 0, 4 * PublishEvery},
		{100, PublishEvery, 2 * PublishEvery},
		{100, 2 * PublishEvery, 4 * PublishEvery}, // pubsub is busy
		{LargeRumor, 0, 8 * PublishEvery},
		{LargeRumor, 0, 16 * PublishEvery},
		{LargeRumor, 0, PublishMax},
		{LargeRumor, time.Minute, PublishMax},
		{0, 0, PublishMax / 2},
	} {
		require.Equal(t, step.want, p.Next(step.size, step.took), step)
	}
	for range 5 {
		p.Next(1, 0)
	}
	require.Equal(t, PublishEvery, p.length)
}

func TestBurstsAreSentAtOnceWithinTheReceiversLimit(t *testing.T) {
	var w RumorWindow
	now, receiver := time.Unix(1_700_000_000, 0), rate.NewLimiter(RumorRate, RumorBurst)
	for sent := 1; sent < 1000; sent++ {
		require.True(t, receiver.AllowN(now, 1))
		wait := w.Wait(100, 0, true, now)
		require.True(t, sent >= PublishBurst || wait == BurstGap, "rumor %d", sent)
		now = now.Add(wait)
	}
	now = now.Add(time.Second)
	require.Equal(t, BurstGap, w.Wait(100, 0, true, now))
	require.Equal(t, PublishEvery, w.Wait(100, 0, false, now))
	require.Equal(t, 2*PublishEvery, w.Wait(LargeRumor, 0, true, now))
}
