package consensus

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

func fillQuota(t *testing.T, n *testNode) {
	keys := 0
	for size := 64 << 10; size > 0; size /= 4 {
		var err error
		for ; err == nil; keys++ {
			_, err = n.App().group.Topic().Set(t.Context(), fmt.Sprint(keys), make([]byte, size), replica.WriteOptions{})
		}
		require.ErrorAs(t, err, new(*gossipstate.QuotaError))
	}
}

func TestFullQuotaHidesNeitherHoldersNorRecords(t *testing.T) {
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			inStoppedCluster(t, voters+1, voters, func(t *testing.T, c testCluster) {
				c.startInTurn(c.Nodes...)
				leader, observer := c.leader(), c.Nodes[voters]
				time.Sleep(time.Second)
				fillQuota(t, leader)
				shows := func(holders int, last uint64) func() bool {
					return func() bool { u := observer.App().Usage(); return u.Locks == holders && u.Last.Seq == last }
				}
				lease := c.campaign(leader, "job")
				grouptest.Within(t, 10*time.Second, "the holder is shown", shows(1, 0))
				c.appendAs(leader, 1)
				require.NoError(t, lease.Release(t.Context()))
				grouptest.Within(t, 10*time.Second, "the release and the record are shown", shows(0, 1))
			})
		})
	}
}

func TestLeaseSurvivesACutLinkToTheLeader(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		leader, client := c.leader(), c.Nodes[3]
		lease := c.campaign(client, "job")
		c.Cut(leader, client)
		time.Sleep(45 * time.Second)
		require.NoError(t, lease.Err())
		start := time.Now()
		c.appendAs(client, 1)
		require.Less(t, time.Since(start), 200*time.Millisecond, "the client remembers the follower")
		require.Equal(t, client.ID, follow(t, client, Cursor{})().Record.Author)
		require.Equal(t, leader.ID, c.leader().ID)
	})
}
