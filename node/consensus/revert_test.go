package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRevertedClientLosesNoRecordAndStopsNobody(t *testing.T) {
	inStoppedCluster(t, 2, 1, func(t *testing.T, c testCluster) {
		voter, client := c.Nodes[0], c.Nodes[1]
		c.startInTurn(voter, client)
		send := func(payload, id string) (uint64, error) {
			appended, err := client.App().Append(t.Context(), "e", []byte(payload), AppendOptions{ID: id})
			return appended.Seq, err
		}
		succeeds := func(payload, id string, want uint64) {
			t.Helper()
			seq, err := send(payload, id)
			require.NoError(t, err)
			require.Equal(t, want, seq)
		}
		revertBy := func(batches uint64) { client.App().service.batchCounter.Add(-batches) }

		succeeds("a", "", 1)
		revertBy(1)
		succeeds("a", "", 1) // the very batch that was in flight

		revertBy(1)
		succeeds("b", "b", 2)
		succeeds("c", "c", 3)
		revertBy(2)
		succeeds("d", "d", 4)

		revertBy(1)
		_, err := send("e", "")
		require.ErrorIs(t, err, errSuperseded)
		succeeds("e", "", 5)
		c.appendAs(voter, 6)
	})
}

func TestOnlyAConfirmedRollbackStopsTheGroup(t *testing.T) {
	for name, second := range map[string]int{"a voter": 0, "a second client": 2} {
		t.Run(name, func(t *testing.T) {
			inStoppedCluster(t, 4, 1, func(t *testing.T, c testCluster) {
				c.startInTurn(c.Nodes...)
				report := func(n *testNode) { n.App().group.NoteRollback(n.App().group.Watermark().Group) }
				other := c.Nodes[3]
				for _, n := range c.Nodes {
					c.awaitStatus(n, "knows the group", func(s Status) bool { return s.State == StateReady })
				}

				report(c.Nodes[1])
				time.Sleep(10 * time.Second)
				require.Equal(t, StateRolledBack, c.Nodes[1].App().Status().State)
				c.appendAs(other, 1)

				report(c.Nodes[second])
				c.awaitStatus(other, "is told", func(s Status) bool { return s.State == StateRolledBack })
				_, err := other.App().Campaign(t.Context(), "job", nil, 0)
				require.ErrorIs(t, err, ErrRolledBack)
			})
		})
	}
}
