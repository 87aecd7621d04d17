package consensus

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// savedLog returns the backup of a group to which 40 large records were sent, and the records that it holds.
func savedLog(t *testing.T, retain int) (b *Backup, records []*Record) {
	inClusterRetaining(t, 4, retain, func(t *testing.T, c testCluster) {
		client := c.Nodes[3]
		next := follow(t, c.leader(), Cursor{})
		for i := range 40 {
			_, err := client.App().Append(t.Context(), "e", bytes.Repeat([]byte{byte(i)}, 8<<10), AppendOptions{ID: strconv.Itoa(i + 1)})
			require.NoError(t, err)
			records = append(records, next().Record)
		}
		token := c.campaign(client, "job").Token()
		var err error
		b, err = client.App().Backup(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, b.Token(), token)
	})
	n, last := b.Records()
	require.EqualValues(t, 40, last)
	return b, records[last-n:]
}

func TestRestoreKeepsRecordsNumbersAndIDs(t *testing.T) {
	b, records := savedLog(t, 30)
	require.Greater(t, records[0].Seq, uint64(1), "the oldest records were dropped")
	require.Greater(t, len(b.Parts()), 1)
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		ctx, client := t.Context(), c.Nodes[3].App()
		_, err := client.Restore(ctx, b, true)
		require.NoError(t, err)
		head, err := client.Head(ctx)
		require.NoError(t, err)
		require.Zero(t, head.Seq, "a dry run loads nothing")

		require.NoError(t, client.load(ctx, b.Parts()[0])) // an interrupted restore
		_, err = client.Append(ctx, "e", nil, AppendOptions{})
		require.ErrorIs(t, err, errRestoring)
		restored, err := client.Restore(ctx, b, false)
		require.NoError(t, err)
		require.Equal(t, Restored{Tokens: true}, restored)

		for _, n := range c.Nodes[:3] {
			n.Kill()
			n.Start()
		}
		c.leader()
		next := follow(t, c.Nodes[3], Cursor{})
		for _, want := range records {
			require.Equal(t, want, next().Record)
		}
		for id, seq := range map[string]uint64{"2": 2, "new": 41} {
			appended, err := client.Append(ctx, "e", nil, AppendOptions{ID: id})
			require.NoError(t, err)
			require.Equal(t, seq, appended.Cursor.Seq)
		}
		restored, err = client.Restore(ctx, b, false)
		require.NoError(t, err)
		require.True(t, restored.Present)
	})
}

func TestRestoreRaisesTokensButKeepsLogInUse(t *testing.T) {
	const future = 1 << 51 // far above the tokens that the clock yields
	var b Backup
	part := fsm.Part{Of: fsm.Summary{Group: fsm.Group{1}, Token: future, Last: 1}, Segment: fsm.Segment{Records: []fsm.Record{{Name: "old"}}}}
	require.NoError(t, b.Add(part.Encode()))
	require.ErrorContains(t, b.Add(part.Encode()), "does not follow record 1")
	inClusterRetaining(t, 3, 4, func(t *testing.T, c testCluster) {
		n := c.Nodes[0]
		_, err := n.App().Append(t.Context(), "new", nil, AppendOptions{})
		require.NoError(t, err)
		restored, err := n.App().Restore(t.Context(), &b, false)
		require.ErrorIs(t, err, errLogInUse)
		require.True(t, restored.Tokens)
		require.ErrorIs(t, n.App().load(t.Context(), b.Parts()[0]), errLogInUse)
		require.Equal(t, "new", follow(t, n, Cursor{})().Record.Name)
		for range 10 { // moves the restore into a snapshot
			_, err := n.App().Append(t.Context(), "new", nil, AppendOptions{})
			require.NoError(t, err)
		}
		for _, n := range c.Nodes {
			n.Kill()
			n.Start()
		}
		require.Greater(t, c.campaign(c.leader(), "job").Token(), uint64(future))
	})
}

func TestBackupWithoutMajorityIsUnconfirmed(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c testCluster) {
		survivor := c.leader()
		_, err := survivor.App().Append(t.Context(), "e", nil, AppendOptions{})
		require.NoError(t, err)
		for _, n := range c.Nodes {
			if n != survivor {
				n.Kill()
			}
		}
		b, err := survivor.App().Backup(t.Context())
		require.NoError(t, err)
		require.True(t, b.Unconfirmed)
		n, _ := b.Records()
		require.EqualValues(t, 1, n)
	})
}
