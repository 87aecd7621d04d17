package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestRingRoutes(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	ctx, self := t.Context(), n.Info().ID.String()
	_, err := client.LookupRing(ctx, "my.cache", "k", 3)
	require.Equal(t, node.CodeNotFound, codeOf(t, err))

	joined, err := client.JoinRing(ctx, "my.cache", RingOptions{})
	require.NoError(t, err)
	require.Equal(t, &RingMember{ID: self, Weight: 1, DownAfterSeconds: 600, State: "active", Settled: true, Health: "up"}, joined.Self)
	for _, key := range []string{"user/42", "../a//b", "?#% \x00é"} {
		placed, err := client.LookupRing(ctx, "my.cache", key, 3)
		require.NoError(t, err)
		only := []string{self}
		require.Equal(t, RingPlacement{joined.Fingerprint, int(ring.PartitionOf([]byte(key))), only, only, only}, placed)
	}
	status, err := client.Ring(ctx, "my.cache", 2, false)
	require.NoError(t, err)
	require.Equal(t, []RingShare{{*joined.Self, ring.Partitions}}, status.Members)
	rings, err := client.Rings(ctx)
	require.NoError(t, err)
	require.Equal(t, []RingSummary{joined}, rings)

	left, err := client.LeaveRing(ctx, "my.cache", LeaveRingOptions{})
	require.NoError(t, err)
	require.Nil(t, left.Self)
	_, err = client.LeaveRing(ctx, "my.cache", LeaveRingOptions{})
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
}

func TestARingMemberWithHandoffIsActiveAfterReady(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	ctx := t.Context()
	joined, err := client.JoinRing(ctx, "store", RingOptions{Handoff: true, DownAfterSeconds: new(0.0)})
	require.NoError(t, err)
	require.Equal(t, "joining", joined.Self.State)
	require.Zero(t, joined.Self.DownAfterSeconds)
	for change, err := range client.WatchRing(ctx, "store", 3) {
		require.NoError(t, err)
		if !change.Member {
			continue
		}
		require.Len(t, change.Gained, ring.Partitions)
		_, err = client.RingReady(ctx, "store", ring.Fingerprint{1}.String())
		require.Equal(t, node.CodeRingChanged, codeOf(t, err))
		ready, err := client.RingReady(ctx, "store", change.Fingerprint)
		require.NoError(t, err)
		require.Equal(t, "active", ready.Self.State)
		break
	}
	left, err := client.LeaveRing(ctx, "store", LeaveRingOptions{Force: true})
	require.NoError(t, err)
	require.Nil(t, left.Self)
}

func TestInvalidRingRequestsHaveNoEffect(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	ctx := t.Context()
	for name, o := range map[string]RingOptions{
		"Upper": {}, "..": {}, "a/b": {}, "heavy": {Weight: ring.MaxWeight + 1}, "zone": {Zone: "\x1b"}, "late": {DownAfterSeconds: new(1e30)},
	} {
		_, err := client.JoinRing(ctx, name, o)
		require.Equal(t, node.CodeValidation, codeOf(t, err), name)
	}
	for _, replicas := range []int{-1, 0, ring.MaxReplicas + 1} {
		_, err := client.LookupRing(ctx, "r", "k", replicas)
		require.Equal(t, node.CodeValidation, codeOf(t, err), replicas)
	}
	_, err := client.RingReady(ctx, "r", "junk")
	require.Equal(t, node.CodeValidation, codeOf(t, err))
	_, err = client.WithTopic("none").JoinRing(ctx, "r", RingOptions{})
	require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
	rings, err := client.Rings(ctx)
	require.NoError(t, err)
	require.Empty(t, rings)

	for i := range ring.MaxRings {
		_, err = client.JoinRing(ctx, fmt.Sprint("r", i), RingOptions{})
		require.NoError(t, err)
	}
	_, err = client.JoinRing(ctx, "one-more", RingOptions{})
	require.Equal(t, node.CodeQuotaExceeded, codeOf(t, err))
}
