package policy

import (
	"math/rand/v2"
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
		wait := w.Wait(100, 0, PublishEvery, true, now)
		require.True(t, sent >= PublishBurst || wait == BurstGap, "rumor %d", sent)
		now = now.Add(wait)
	}
	now = now.Add(time.Second)
	require.Equal(t, BurstGap, w.Wait(100, 0, PublishEvery, true, now))
	require.Equal(t, PublishEvery, w.Wait(100, 0, PublishEvery, false, now))
	require.Equal(t, 2*PublishEvery, w.Wait(LargeRumor, 0, PublishEvery, true, now))
}

func TestAnyMixOfWindowsStaysWithinTheReceiversLimit(t *testing.T) {
	var w RumorWindow
	now, rng := time.Unix(1_700_000_000, 0), rand.New(rand.NewPCG(1, 2))
	receiver := admissionStartedAt(now)
	for range 100_000 {
		u := messageOf(1, []int{10, 10, 5000, 50_000}[rng.IntN(4)])
		require.True(t, receiver.AllowPush("main", u, true, now))
		now = now.Add(w.Wait(1, 0, time.Duration(Cost("main", u, false))*SteadyEvery, true, now))
		if rng.IntN(100) == 0 {
			now = now.Add(time.Duration(rng.IntN(1000)) * time.Millisecond)
		}
	}
}
