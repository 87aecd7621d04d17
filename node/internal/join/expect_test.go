package join

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEmptyNodeWaitsLongerAfterAConnectionAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seeds, dialled bool
		e := Expectation{HasSeeds: func() bool { return seeds }, Dialled: func() bool { return dialled }, Redial: NewNodeWait}
		require.True(t, e.ExpectsPeers(true))
		require.False(t, e.ExpectsPeers(false))
		time.Sleep(NewNodeWait)
		require.False(t, e.ExpectsPeers(true))
		dialled = true
		require.True(t, e.ExpectsPeers(true))
		time.Sleep(dialledWait)
		require.False(t, e.ExpectsPeers(true))
		seeds = true
		require.True(t, e.ExpectsPeers(false))
	})
}
