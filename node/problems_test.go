package node

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestLackOfRoomIsAProblemThatNamesTheSetting(t *testing.T) {
	var ids []peer.ID
	for i := range 7 {
		ids = append(ids, replica.PeerOf([32]byte{byte(i + 1)}))
	}
	members := []replica.Member{{ID: ids[0], Name: "writer"}}
	for _, c := range []struct {
		room                 replica.Room
		name, status, detail string
	}{
		{replica.Room{Used: 13 << 20}, "memory", CheckWarn, "state.max_memory is nearly full: 13 MiB of 16 MiB used"},
		{replica.Room{Used: 24 << 20}, "memory", CheckWarn, "state.max_memory is exceeded: 24 MiB of 16 MiB used"},
		{replica.Room{Used: 16 << 20, Refused: ids}, "memory", CheckWarn, " and 2 more"},
		{
			replica.Room{Used: 16 << 20, Refused: ids[:1], RefusesEstablished: true}, "memory", CheckFail,
			"state.max_memory is full (16 MiB of 16 MiB used): this node refuses updates of writer",
		},
		{
			replica.Room{RefusedBy: []replica.FullMember{{ID: ids[1], Name: "small", Limit: 4 << 20}}}, "replication", CheckWarn,
			"refused where state.max_memory is full: small (4 MiB)",
		},
		{replica.Room{Quotas: []replica.Quota{{Topic: "main", Entries: 3300}}}, "quota", CheckWarn, "3300 of 4096 entries"},
	} {
		c.room.Limit = 16 << 20
		checks := checksOf(memoryProblems(c.room, members))
		require.Len(t, checks, 1)
		require.Equal(t, map[string]string{c.name: c.status}, statuses(checks))
		require.Contains(t, checks[0].Detail, c.detail)
		require.NotEmpty(t, checks[0].Hint)
	}
	require.Empty(t, memoryProblems(replica.Room{Used: 12 << 20, Limit: 16 << 20, Quotas: []replica.Quota{{Entries: 3000}}}, nil))
}

func TestARecoveryThatCannotFinishIsReported(t *testing.T) {
	members := []replica.Member{{ID: "holder", Name: "n2"}, {ID: "other", Name: "n3"}}
	require.Empty(t, checksOf(recoveryProblems(replica.Recovery{}, members)))

	unreached := checksOf(recoveryProblems(replica.Recovery{Holders: []peer.ID{"holder"}}, members))
	require.Equal(t, map[string]string{"recovery": CheckWarn}, statuses(unreached))
	require.Contains(t, unreached[0].Detail, "n2")
	require.NotContains(t, unreached[0].Detail, "n3")

	blocked := checksOf(recoveryProblems(replica.Recovery{Blocked: &gossipstate.QuotaError{What: "entries", Size: 5000, Limit: 4096}}, members))
	require.Equal(t, map[string]string{"recovery": CheckFail}, statuses(blocked))
	require.Contains(t, blocked[0].Detail, "5000 entries")
}
