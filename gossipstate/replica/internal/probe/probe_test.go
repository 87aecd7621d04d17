package probe

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

func TestDialResultsDetermineTheProbesAnswer(t *testing.T) {
	type step struct {
		after time.Duration
		attempt
	}
	no, yes, refused := errors.New("no"), error(nil), fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	tests := map[string]struct {
		steps []step
		open  int
		tells int
		want  liveness.Answer
		took  time.Duration
	}{
		"no address":                     {nil, 0, 0, liveness.Unreachable, 0},
		"a port that refuses":            {[]step{{5 * time.Millisecond, attempt{true, refused}}}, 1, 1, liveness.PortRefused, 5 * time.Millisecond},
		"no answer at all":               {nil, 2, 1, liveness.Unreachable, liveness.DialTimeout},
		"refused, and QUIC silent":       {[]step{{10 * time.Millisecond, attempt{true, refused}}}, 2, 1, liveness.PortRefused, 50 * time.Millisecond},
		"refused, and QUIC in time":      {[]step{{10 * time.Millisecond, attempt{true, refused}}, {39 * time.Millisecond, attempt{false, yes}}}, 2, 1, liveness.Reached, 49 * time.Millisecond},
		"one TCP address of two refuses": {[]step{{time.Millisecond, attempt{true, refused}}, {99 * time.Millisecond, attempt{true, yes}}}, 2, 2, liveness.Reached, 100 * time.Millisecond},
		"one refuses and one is silent":  {[]step{{time.Millisecond, attempt{true, refused}}}, 2, 2, liveness.Unreachable, liveness.DialTimeout},
		"two refuse":                     {[]step{{time.Millisecond, attempt{true, refused}}, {9 * time.Millisecond, attempt{true, refused}}}, 2, 2, liveness.PortRefused, 10 * time.Millisecond},
		"where a refusal says nothing":   {[]step{{time.Millisecond, attempt{false, refused}}}, 1, 0, liveness.Unreachable, time.Millisecond},
		"the port refuses, and another host is silent": {
			[]step{{10 * time.Millisecond, attempt{true, refused}}}, 3, 1, liveness.PortRefused, 50 * time.Millisecond,
		},
		"another host refuses, and the port is silent": {
			[]step{{10 * time.Millisecond, attempt{false, refused}}}, 2, 1, liveness.Unreachable, liveness.DialTimeout,
		},
		"another peer at the address": {[]step{{time.Millisecond, attempt{true, no}}}, 1, 1, liveness.Unreachable, time.Millisecond},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), liveness.DialTimeout)
				defer cancel()
				results := make(chan attempt, test.open)
				go func() {
					for _, s := range test.steps {
						time.Sleep(s.after)
						results <- s.attempt
					}
				}()
				begun := time.Now()
				require.Equal(t, test.want, judgeAttempts(ctx, results, test.open, test.tells))
				require.Equal(t, test.took, time.Since(begun))
			})
		})
	}
}
