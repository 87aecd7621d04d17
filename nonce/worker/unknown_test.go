package worker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestNodeReportsUnknownJobKindAndAcceptsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		stock := n.start(t, 1, keeping, func(c *Config) { delete(c.Kinds, "sleep") })
		submitter := n.start(t, 2, notWorking)
		id := submit(t, submitter, sleepJob(nonce.First, 3))
		settle(time.Second)
		require.Equal(t, nonce.NoKind, progressOf(t, submitter, id).Waiting.Cause)

		worker := n.start(t, 3)
		require.Len(t, await(t, submitter, id).Found, 1)
		n.retire(worker)
		p := await(t, stock, id)
		require.Equal(t, nonce.Unknown, p.State)
		require.Empty(t, p.Found)
		require.Zero(t, p.Done)
		require.Empty(t, n.keys(stock.cfg.Self), "neither its answer nor an outcome")
		require.ErrorAs(t, stock.Pause(t.Context(), id), new(*nonce.UnknownKindError))

		n.breakStreams(func() { delete(n.entries, entry{submitter.cfg.Self, definitionKey(id)}) })
		settle(time.Second)
		_, err := stock.Job(t.Context(), id)
		require.ErrorIs(t, err, ErrNotFound)
	})
}
