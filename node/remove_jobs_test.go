package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/nonce"
)

func TestFinishedJobSurvivesRetirementWhileItsOnlyHolderReboots(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 3, func(i int, cfg *Config, _ []string) {
		if cfg.Work.Enabled = i == 1; i > 0 {
			cfg.Network.Topics = []string{"side"}
		}
	})
	authority, submitter, holder, ctx := nodes[0], nodes[1], nodes[2], deadline(t)
	pool, err := submitter.Work("")
	require.NoError(t, err)
	id, err := pool.Submit(ctx, nonce.Job{
		Kind: "sha256d", Payload: make([]byte, 76), Range: nonce.Range{End: 100}, Target: nonce.Target{0: 0x20}, Stop: nonce.All,
	})
	require.NoError(t, err)
	read := func(n *running) nonce.Progress {
		pool, _ := n.Work("")
		job, _ := pool.Job(ctx, id)
		return job
	}
	require.Eventually(t, func() bool { return read(holder).State == nonce.Done }, time.Minute, 20*time.Millisecond)
	want := read(holder).Found
	require.NotEmpty(t, want)

	holder.stop()
	submitter.stop()
	authority.editAccess(t, submitter.Info().ID, func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
		edit, _ := a.Retire(a.Authorities()[0], id, "n1")
		return edit
	})
	holder = start(t, holder.cfg)
	holder.awaitKeysWithout(t, submitter, 0)
	require.Equal(t, want, read(holder).Found)
	require.Eventually(t, func() bool {
		_, err := holder.topic(t).Get(ctx, nonce.Prefix+id.String()+"/outcome/0", "")
		return err == nil
	}, time.Minute, 20*time.Millisecond, "the holder becomes the keeper")
}

func TestSearchKeepsTheCellsOfARetiredWorkerButNotOfARevokedOne(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 3, func(i int, cfg *Config, _ []string) { cfg.Work.Enabled, cfg.Work.Threads = i > 0, 1 })
	submitter, retired, revoked, ctx := nodes[0], nodes[1], nodes[2], deadline(t)
	pool, err := submitter.Work("")
	require.NoError(t, err)
	const cell = 1 << 17
	id, err := pool.Submit(ctx, nonce.Job{
		Kind: "sha256d", Payload: make([]byte, 76), Range: nonce.Range{End: 1 << 32}, Target: nonce.Target{31: 1}, Stop: nonce.All, Cell: cell,
	})
	require.NoError(t, err)
	accepted := func(n *running) uint64 {
		owner, _ := replica.OwnerOf(n.Info().ID)
		parts, _ := pool.Contributions(ctx, id)
		for _, part := range parts {
			if part.Worker == nonce.ID(owner) {
				return part.Accepted
			}
		}
		return 0
	}
	require.Eventually(t, func() bool { return accepted(retired) > 0 && accepted(revoked) > 0 }, time.Minute, 20*time.Millisecond)
	retired.stop()
	revoked.stop()
	want := accepted(retired)

	submitter.editAccess(t, retired.Info().ID, func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
		edit, _ := a.Retire(a.Authorities()[0], id, "n1")
		return edit
	})
	submitter.editAccess(t, revoked.Info().ID, func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
		edit, _ := a.Revoke(a.Authorities()[0], id)
		return edit
	})
	require.Eventually(t, func() bool { return accepted(retired)+accepted(revoked) == 0 }, time.Minute, 20*time.Millisecond)
	job, err := pool.Job(ctx, id)
	require.NoError(t, err)
	require.Equal(t, want*cell, job.Done)
}
