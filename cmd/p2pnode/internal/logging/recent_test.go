package logging

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecentLogIsBoundedAndHoldsNoData(t *testing.T) {
	var recent Recent
	all := slog.New(recording{Handler: slog.NewTextHandler(new(strings.Builder), &slog.HandlerOptions{Level: slog.LevelDebug}), log: &recent})
	own := all.With("logger", OwnLogger)
	for range recentRecords {
		own.Info("filler")
	}
	own.With("handler", "h").Warn("failed", "output", "secret", "tries", 3, "error", "refused")
	own.Error("unexpected", "key", "secret", "error", "secret", "topic", "main")
	own.Debug("request", "error", "secret")
	all.With("logger", "pubsub").Error("library", "error", "secret")
	records := recent.All()
	require.Len(t, records, recentRecords)
	require.Equal(t, map[string]string{"handler": "h", "tries": "3", "error": "refused"}, records[recentRecords-2].Fields)
	require.Equal(t, map[string]string{"topic": "main"}, records[recentRecords-1].Fields)
}
