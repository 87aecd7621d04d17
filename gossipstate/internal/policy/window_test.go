package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
