package p2phost

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPubsubContextForgetsOldDerivedContexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, stop := context.WithCancel(t.Context())
		defer stop()
		ctx := pubsubContext{parent}

		old, cancelOld := context.WithCancel(ctx)
		defer cancelOld()
		time.Sleep(derivedContextLife + time.Second)
		recent, cancelRecent := context.WithCancel(ctx)
		defer cancelRecent()

		stop()
		synctest.Wait()
		require.ErrorIs(t, ctx.Err(), context.Canceled)
		require.ErrorIs(t, recent.Err(), context.Canceled)
		require.NoError(t, old.Err(), "the parent still refers to it")
	})
}
