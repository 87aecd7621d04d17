package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// unconfirmedWrite writes a key, and checks that a wait for want holders times out.
func (n *node) unconfirmedWrite(t *testing.T, want int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	_, _, err := n.topic(t).WaitSeen(ctx, n.set(t, "color", "unconfirmed").Value.Version, want)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestConfirmationMeansThatTheHolderHasStoredTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		holder := c.start(withStore(st))
		writer := c.spokes(holder, 1)[0]
		for _, color := range []string{"red", "teal"} {
			began, stored := time.Now(), ""
			writer.confirmWrite(t, color, 1)
			require.Less(t, time.Since(began), 200*time.Millisecond)
			require.NoError(t, st.Load("main", func(c store.Copy) error {
				stored = string(c.Entries[0].Value)
				return nil
			}))
			require.Equal(t, color, stored)
		}
		require.NoError(t, st.Close())
		writer.unconfirmedWrite(t, 1)
		require.Equal(t, "unconfirmed", holder.get(t, "color"))
	})
}

func TestConfirmationByAllFailsIfTheWriterIsCutOffMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer := c.start(trustingMembers())
		others, follower := c.spokes(writer, 2), c.start(asFollower())
		c.connect(follower, writer)
		follower.awaitState(t, time.Minute, ContactCurrent)
		c.isolate(others)
		writer.unconfirmedWrite(t, -1)
	})
}

func TestConfirmationRevealsAnEarlierWriteThatWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		holder := c.start()
		writer := c.spokes(holder, 1)[0]
		holder.inLoop(t, func(tb *loop) { tb.topics["main"].stopRumors() })
		holder.set(t, "color", "red")
		holder.set(t, "color", "green")
		time.Sleep(time.Millisecond)

		teal, began := Txn{Set: []TxnSet{{Key: "color", Value: []byte("teal")}}}, time.Now()
		writer.confirmWrite(t, "teal", -1)
		require.Equal(t, &BeatenError{[]string{"color"}}, writer.topic(t).CheckEffect(t.Context(), teal, began))
		require.ErrorAs(t, writer.topic(t).CheckEffect(t.Context(), Txn{Prune: "c"}, began), new(*BeatenError))

		began = time.Now()
		writer.confirmWrite(t, "teal", -1)
		require.NoError(t, writer.topic(t).CheckEffect(t.Context(), teal, began))
		holder.confirmWrite(t, "blue", -1)
		require.NoError(t, writer.topic(t).CheckEffect(t.Context(), teal, began), "a later write is no failure")
	})
}
