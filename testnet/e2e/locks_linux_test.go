package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// The leader is cut off twice, together with the clients that use it.
func TestHistoryUnderPartitions(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 3)
	planned, p := planLab(t, hosts)
	require.NoError(t, planned.l.Configure(p, 3, ""))
	n := labNet{planned, hosts, func(int) []string { return []string{"--profile", node.ProfileLAN} }}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	ctx := n.within(10 * time.Minute)
	n.start(ctx, p)
	names, voters := n.names(), map[string]*api.Client{}
	var clients []*api.Client
	for _, name := range names {
		voters[name] = n.client(name)
		clients = append(clients, voters[name])
	}
	isolateLeader := func(func()) {
		leader := slices.Index(names, n.raftLeader(ctx, voters))
		require.NoError(t, hosts.Partition([]int{leader}, []int{(leader + 1) % 3, (leader + 2) % 3}))
		time.Sleep(3 * time.Second) // longer than an election and than a lease
		require.NoError(t, hosts.Partition())
	}
	checkHistory(ctx, t, clients, isolateLeader, isolateLeader)
}
