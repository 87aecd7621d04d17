package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/nonce"
)

func TestFinishedJobSurvivesRetirementWhileItsOnlyHolderReboots(t *testing.T) {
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
		_, err := holder.topic(t).Get(ctx, nonce.Key{Job: id, Part: nonce.PartOutcome}.String(), "")
		return err == nil
	}, time.Minute, 20*time.Millisecond, "the holder becomes the keeper")
}
