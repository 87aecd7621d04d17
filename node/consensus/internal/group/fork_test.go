package group_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARevertedLeaderDoesNotUseAnIndexTwice(t *testing.T) {
	for _, lost := range [][]string{{"lost"}, {"lost", "lost too"}} {
		synctest.Test(t, func(t *testing.T) {
			c := start(t, 3, 3)
			reverted := c.settle(3)
			saved := c.add(reverted, "saved")
			time.Sleep(time.Second)
			for _, follower := range c.others(3, reverted) {
				for _, item := range lost {
					require.NoError(t, follower.App().AppendLost(t.Context(), item))
				}
			}
			require.Greater(t, c.add(reverted, "new"), saved+uint64(len(lost)))
			c.settle(3)
			c.expect(append(append([]string{"saved"}, lost...), "new"), c.Nodes...)
		})
	}
}
