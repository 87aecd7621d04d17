package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// A node whose quota is nearly full withdraws an overwritten value at its next review. That withdrawal is stored at once, and the
// successor only with the next batch. The overwrite comes at different times, so that some reviews fall between the two.
func TestValueIsWithdrawnOnlyAfterItsSuccessorIsStored(t *testing.T) {
	for delay := time.Duration(0); delay < 6*time.Second; delay += 250 * time.Millisecond {
		f := fleetOf(historySetup{seed: 1, nodes: 3, quota: 32})
		f.form()
		first, second := f.machines[0], f.machines[1]
		for i := range 28 {
			require.NoError(t, f.s.Write(first.index, gossipstate.Mutation{Key: fmt.Sprint("~/filler/", i)}))
		}
		f.set(first, "a")
		f.wait(spread + delay)
		f.set(second, "a")
		_, withdrawn, _ := f.s.runUntil(time.Minute, func() bool { return !mainStateOf(first.proc).GetOwned(first.id, "a").Live() })
		require.True(t, withdrawn)

		for _, n := range f.machines {
			f.powerCut(n)
		}
		f.start(first)
		f.wait(spread)
		require.True(t, mainStateOf(first.proc).Get("a").Live(), "the key is gone after an overwrite at %s", delay)
		require.Nil(t, f.s.violation)
	}
}
