package api_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestWriteReportsTheFullMemberThatRejectsIt(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	topics := []string{"t0", "t1", "t2", "t3", "t4"}
	run := func(name string, memory int, bootstrap ...string) (*node.Node, *Client) {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.DataDir, cfg.Node.Name, cfg.State.MaxMemory = t.TempDir(), name, memory
		cfg.Network.Topics, cfg.Network.Listen, cfg.Network.Bootstrap = topics, []string{"/ip4/127.0.0.1/tcp/0"}, bootstrap
		n, client, start := serveReal(t, cfg)
		start()
		<-n.Ready()
		return n, client
	}
	n, writer := run("writer", 16)
	_, small := run("small", 4, fmt.Sprintf("%s/p2p/%s", n.Info().Listen[0], n.Info().ID))
	for _, topic := range topics {
		for i := range 15 {
			_, err := writer.WithTopic(topic).Set(ctx, fmt.Sprint(i), make([]byte, wire.MaxValue), WriteOptions{})
			require.NoError(t, err)
		}
	}
	for client, code := range map[*Client]string{small: "state-full", writer: "state-refused"} {
		require.Eventually(t, func() bool {
			s, err := client.Status(ctx)
			return err == nil && s.Memory.UsedBytes > 0 && slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.Code == code })
		}, time.Minute, 50*time.Millisecond, code)
	}
	_, err := small.Readyz(ctx)
	require.NoError(t, err, "a full node stays ready")
	_, err = writer.WithTopic("t4").Set(ctx, "more", nil, WriteOptions{Wait: "2", WaitTimeout: 100 * time.Millisecond})
	require.Equal(t, node.CodeNotSeen, codeOf(t, err))
	require.ErrorContains(t, err, "refused because state.max_memory is full at small")
}

func TestFinishedJobsAreRemovedToFreeQuotaForValues(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var filler []gossipstate.Mutation // leaves 1 MiB of the quota
	value := make([]byte, wire.MaxValue-len("filler/0000"))
	for i := range (wire.MaxLargeBytes - wire.MaxBytes) / wire.MaxValue {
		filler = append(filler, gossipstate.Mutation{Key: fmt.Sprintf("filler/%04d", i), Value: value})
	}
	topic, err := n.Topic("")
	require.NoError(t, err)
	_, err = topic.Write(ctx, filler...)
	require.NoError(t, err)
	for i := range Uint64(3) {
		spec := genesisJob()
		spec.Range, spec.Stop, spec.Target = Range{i * 3000, (i + 1) * 3000}, "all", "0f"+fmt.Sprintf("%062d", 0)
		job, err := client.SubmitJob(ctx, spec)
		require.NoError(t, err)
		for job, err = range client.WatchJob(ctx, job.ID) {
			require.NoError(t, err)
		}
		require.Greater(t, len(job.Found), 100)
	}
	for i := range 17 { // all but 28 KB of the quota
		require.Eventually(t, func() bool {
			_, err := client.Set(ctx, fmt.Sprint(i), make([]byte, 60_000), WriteOptions{})
			return err == nil
		}, time.Minute, 50*time.Millisecond)
	}
}
