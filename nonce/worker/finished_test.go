package worker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

func TestASubmitterKeepsABoundedAmountOfFinishedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client, worker := n.start(t, 1, func(c *Config) { c.Enabled = false }), n.start(t, 2)
		var ids []nonce.JobID
		for range 20 { // 32 KiB each, and all queued before the first one ends
			job := nonce.Job{Kind: "sleep", Payload: make([]byte, nonce.MaxPayload), Range: nonce.Range{End: 100}, Stop: nonce.All, Cell: 100}
			ids = append(ids, submit(t, client, job))
			settle(time.Millisecond)
		}
		await(t, client, ids[19])
		settle(10 * time.Second)
		for i, id := range ids {
			_, kept := n.get(client.cfg.Self, definitionKey(id))
			require.Equal(t, i >= 5, kept, "job %d", i)
			_, kept = n.get(worker.cfg.Self, board.Key{Job: id, Part: board.PartFound}.String())
			require.Equal(t, i >= 5, kept, "results of job %d", i)
			for _, p := range []*peer{client, worker} {
				require.Equal(t, nonce.Done, await(t, p, id).State, "running nodes remember it")
			}
		}
	})
}

func TestOnlyKeysOfFinishedJobsAreOfferedToTheState(t *testing.T) {
	now := time.Now()
	l := bench(t)
	done, _ := l.define(t, sleepJob(nonce.First, 0), now)
	l.define(t, sleepJob(nonce.All), now.Add(time.Second))
	l.plan(now)
	require.Empty(t, l.offers)
	l.hit(done, l.own[done], event{hit: nonce.Result{Nonce: 0}}, now)
	l.plan(now.Add(time.Minute))
	key := definitionKey(done)
	offered := <-l.offers
	require.Equal(t, []string{key + "/found", key + "/done/", key}, offered)
}
