package node

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce"
)

// The member names itself as a second authority, so none of its own checks stops it.
func TestPeersRejectReadOnlyMemberThatBypassesItsOwnChecks(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 3, func(i int, cfg *Config, ids []string) {
		cfg.Consensus.Voters, cfg.Work.Enabled = ids[:1], i == 2
		if i == 2 {
			cfg.Network.Authorities = []string{ids[0], ids[2]}
		}
	})
	authority, other, rogue, ctx := nodes[0], nodes[1], nodes[2], deadline(t)
	rogue.setEverywhere(t, "app/before")
	done, err := authority.GrantReadOnly(ctx, rogue.Info().ID, ReadOnlyOptions{})
	require.NoError(t, err)
	require.Equal(t, 1, done.Topics[0].Kept)
	require.NoError(t, rogue.Replica().RefuseWrites(ctx, 0))
	require.Eventually(t, func() bool { return other.Replica().ReadOnly(rogue.Info().ID) }, time.Minute, 20*time.Millisecond)

	answer, err := rogue.Queries().Ask(ctx, other.Info().ID, query.Ping, nil)
	require.NoError(t, err)
	require.Equal(t, query.Denied, answer.Reason)
	_, err = rogue.Consensus().OpenSession(ctx, time.Minute)
	require.ErrorIs(t, err, consensus.ErrNotClient)
	require.ErrorContains(t, authority.Consensus().AddVoter(ctx, rogue.Info().ID), "read-only")

	_, err = rogue.topic(t).Write(ctx, gossipstate.Mutation{Key: "app/before", Delete: true}, gossipstate.Mutation{Key: "app/after"})
	require.NoError(t, err)
	cache, err := rogue.Ring(ctx, "", "cache")
	require.NoError(t, err)
	require.NoError(t, cache.Join(ctx, ring.DefaultOptions()))
	offerAndSend := func(n *running) *broadcastlive.Broadcaster {
		require.NoError(t, n.Services().Register(ctx, service.Definition{Name: "web", Port: 80}))
		events, err := n.Broadcaster("")
		require.NoError(t, err)
		_, err = events.Send(ctx, "deploy", nil, broadcastlive.SendOptions{})
		require.NoError(t, err)
		return events
	}
	offerAndSend(rogue)
	job := nonce.Job{Kind: "sha256d", Payload: make([]byte, 76), Range: nonce.Range{End: 100}, Target: nonce.Target{0: 0x20}, Stop: nonce.All}
	theirs, _ := rogue.Work("")
	ours, _ := other.Work("")
	id, err := ours.Submit(ctx, job)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		progress, _ := theirs.Job(ctx, id)
		return progress.State == nonce.Done
	}, time.Minute, 20*time.Millisecond)
	job.Range.End++
	_, err = theirs.Submit(ctx, job)
	require.NoError(t, err)
	rogue.setEverywhere(t, "app/last")

	values, err := other.topic(t).List(ctx, replica.ListOptions{})
	require.NoError(t, err)
	require.False(t, slices.ContainsFunc(values, func(v replica.Value) bool { return v.Owner == rogue.Info().ID }), "%v", values)
	other.awaitValue(t, "app/before", "v")
	jobs, err := ours.Jobs(ctx)
	require.NoError(t, err)
	require.Len(t, jobs, 1)
	require.Equal(t, nonce.Running, jobs[0].State)
	require.Empty(t, jobs[0].Found)
	cache, err = other.Ring(ctx, "", "cache")
	require.NoError(t, err)
	owner, _ := replica.OwnerOf(rogue.Info().ID)
	_, inRing := cache.Table().Member(owner)
	require.False(t, inRing)
	events := offerAndSend(other) // its own show that the catalog and the log are up to date
	require.Eventually(t, func() bool {
		catalog, err := other.Services().Catalog()
		oldest, _ := events.Oldest(ctx)
		return err == nil && len(catalog.Service("web").Instances) == 1 && events.Pending(oldest) == 1
	}, time.Minute, 20*time.Millisecond)
}
