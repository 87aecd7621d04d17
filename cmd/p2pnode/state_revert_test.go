package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFormsOfAPastTime(t *testing.T) {
	now := time.Date(2027, 1, 10, 15, 0, 0, 0, time.FixedZone("", 3600))
	want := now.Add(-30 * time.Minute)
	for _, text := range []string{
		historyTime(want), "2027-01-10T13:30:00Z", "2027-01-10 14:30", "2027-01-10T14:30:00.000", "14:30", "14:30:00", "30m", "30 minutes ago",
	} {
		got, err := parsePastTime(text, now)
		require.NoError(t, err, text)
		require.True(t, got.Equal(want), "%s is %s", text, got)
	}
	for _, text := range []string{"yesterday", "3", "-5m", "25:00", "2027-13-01"} {
		_, err := parsePastTime(text, now)
		require.Error(t, err, text)
	}
}
