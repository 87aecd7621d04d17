package feature

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUntilEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		WaitUntil(ctx, time.Minute, func() bool { return false })
		WaitUntil(t.Context(), time.Second, func() bool { return false })
		require.LessOrEqual(t, time.Since(began), 2*time.Second)
	})
}
