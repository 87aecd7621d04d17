package logging

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeatedMessageIsRateLimitedWithoutSuppressingOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(limitHandler{slog.NewTextHandler(&out, nil), new(Limiter)})
		for i := range 1000 {
			log.With("i", i).Error("again")
		}
		log.Error("something else")
		require.Equal(t, logLimitBurst+1, strings.Count(out.String(), "\n"))
		require.Contains(t, out.String(), "something else")

		out.Reset()
		time.Sleep(logLimitWindow)
		log.Error("again")
		log.Error("again")
		require.Equal(t, 1, strings.Count(out.String(), fmt.Sprint("like_it_left_out=", 1000-logLimitBurst)))
		require.Equal(t, 2, strings.Count(out.String(), "\n"))
	})
}

func TestLogLimiterTracksBoundedNumberOfMessageKinds(t *testing.T) {
	var s Limiter
	for i := range 10 * logLimitKinds {
		ok, _ := s.Allow(fmt.Sprint(i), time.Now())
		require.True(t, ok)
	}
	require.LessOrEqual(t, len(s.kinds), logLimitKinds)
}
