package replication

import (
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func statuses(checks []feature.Check) map[string]string {
	all := map[string]string{}
	for _, c := range checks {
		all[c.Name] = c.Status
	}
	return all
}

func TestExceededMemoryBudgetIsReportedWithItsSetting(t *testing.T) {
	var ids []peer.ID
	for i := range 7 {
		ids = append(ids, replica.PeerOf([32]byte{byte(i + 1)}))
	}
	members := []replica.Member{{ID: ids[0], Name: "writer"}}
	for _, c := range []struct {
		room                 replica.Room
		name, status, detail string
	}{
		{replica.Room{Used: 13 << 20}, "memory", feature.CheckWarn, "state.max_memory is nearly full: 13 MiB of 16 MiB used"},
		{replica.Room{Used: 24 << 20}, "memory", feature.CheckWarn, "state.max_memory is exceeded: 24 MiB of 16 MiB used"},
		{replica.Room{Used: 16 << 20, Refused: ids}, "memory", feature.CheckWarn, " and 2 more"},
		{
			replica.Room{Used: 16 << 20, Refused: ids[:1], RefusesEstablished: true}, "memory", feature.CheckFail,
			"state.max_memory is full (16 MiB of 16 MiB used): this node refuses updates of writer",
		},
		{
			replica.Room{RefusedBy: []replica.FullMember{{ID: ids[1], Name: "small", Limit: 4 << 20}}}, "replication", feature.CheckWarn,
			"refused where state.max_memory is full: small (4 MiB)",
		},
		{replica.Room{Quotas: []replica.Quota{{Topic: "main", Entries: 3300}}}, "quota", feature.CheckWarn, "3300 of 4096 entries"},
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
	require.Equal(t, map[string]string{"recovery": feature.CheckWarn}, statuses(unreached))
	require.Contains(t, unreached[0].Detail, "n2")
	require.NotContains(t, unreached[0].Detail, "n3")

	blocked := checksOf(recoveryProblems(replica.Recovery{Blocked: &gossipstate.QuotaError{What: "entries", Size: 5000, Limit: 4096}}, members))
	require.Equal(t, map[string]string{"recovery": feature.CheckFail}, statuses(blocked))
	require.Contains(t, blocked[0].Detail, "5000 entries")
}

func TestEveryDropIsCountedWithAReason(t *testing.T) {
	var m feature.Metrics
	countMetrics(&m, []replica.Count{
		{Name: replica.CountLagged, Label: "state", N: 5},
		{Name: replica.CountLagged, Label: "members", N: 6},
		{Name: replica.CountDropped, Label: "queue_full", N: 7},
	})
	dropped := map[string]float64{}
	for _, one := range m {
		if strings.Contains(one.Name, "dropped") || strings.Contains(one.Name, "rejected") {
			require.EqualValues(t, feature.Counter, one.Kind)
			dropped[strings.Join([]string{one.Name, one.Labels["stream"], one.Labels["reason"]}, " ")] = one.Value
		}
	}
	require.Equal(t, map[string]float64{
		"p2pnode_events_dropped_total state slow_reader":   5,
		"p2pnode_events_dropped_total members slow_reader": 6,
		"p2pnode_state_dropped_total  queue_full":          7,
		"p2pnode_state_dropped_total  replica_full":        0,
	}, dropped)
}
