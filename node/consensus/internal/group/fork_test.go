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

func TestARevertedLeaderConfirmsNoStaleRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3)
		reverted := c.settle(3)
		c.add(reverted, "saved")
		time.Sleep(time.Second)
		for _, follower := range c.others(3, reverted) {
			require.NoError(t, follower.App().AppendLost(t.Context(), "lost"))
		}
		_, err := reverted.App().Call(t.Context(), []byte("read"))
		require.NoError(t, err)
		require.Equal(t, []string{"saved", "lost"}, c.leader().App().items())
	})
}

// With the checksum of its successor's entry, a deposed leader would take its own store for outdated.
func TestAReplacedEntryIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3)
		follower := c.others(3, c.settle(3))[0]
		time.Sleep(time.Second)
		term := follower.App().Status().Term
		messages, err := follower.App().Supersede(t.Context())
		require.NoError(t, err)
		require.Len(t, messages, 1)
		require.Equal(t, term+1, messages[0].GetTerm())
	})
}
