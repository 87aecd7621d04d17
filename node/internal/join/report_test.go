package join

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestMissingSyncFailsTheCheckOnlyIfBootstrapPeersAreConfigured(t *testing.T) {
	for name, c := range map[string]struct {
		synced bool
		state  bootstrap.State
		want   string
	}{
		"the first of its network":    {false, bootstrap.State{}, feature.CheckOK},
		"not joined yet":              {false, bootstrap.State{Wanted: 2}, feature.CheckFail},
		"connected, not synced":       {false, bootstrap.State{Wanted: 2, Connected: 1}, feature.CheckFail},
		"synced":                      {true, bootstrap.State{Wanted: 2, Connected: 1}, feature.CheckOK},
		"synced, and then left alone": {true, bootstrap.State{Wanted: 2}, feature.CheckOK},
	} {
		require.Equal(t, c.want, syncCheck(c.synced, c.state, 0).Status, name)
	}
	require.Equal(t, "no sync with a peer yet; dialling 7 cached peers", syncCheck(false, bootstrap.State{}, 7).Detail)
	require.Equal(t, "no sync with a peer yet; 1 of 2 bootstrap peers connected; dialling 7 cached peers",
		syncCheck(false, bootstrap.State{Wanted: 2, Connected: 1}, 7).Detail)
}

func TestBootstrapCheckFailsAfterAFailedDialWithNoPeerConnected(t *testing.T) {
	now := time.Date(2026, 11, 22, 7, 24, 53, 0, time.UTC)
	const id = "/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C"
	inVain := map[string]string{
		"/dns4/b2/udp/4747/quic-v1" + id: "no answer in 5 s", "/dns4/b1/tcp/4747" + id: "connection refused",
	}
	require.Equal(t, feature.Check{Name: "bootstrap", Status: feature.CheckOK, Detail: "none configured"}, BootstrapCheck(bootstrap.State{}, now))
	require.Equal(t, feature.CheckWarn, BootstrapCheck(bootstrap.State{Wanted: 2, Alone: now}, now).Status)
	some := BootstrapCheck(bootstrap.State{Wanted: 2, Connected: 1, Failures: inVain}, now)
	require.Equal(t, feature.CheckOK, some.Status)
	require.Len(t, some.Lines, 2)
	require.Equal(t, feature.Check{
		Name: "bootstrap", Status: feature.CheckOK, Detail: "0 of 2 bootstrap peers connected; there are enough other neighbours",
	}, BootstrapCheck(bootstrap.State{Wanted: 2, Spared: 1, Alone: now}, now))
	require.Equal(t, feature.Check{
		Name: "bootstrap", Status: feature.CheckFail, Detail: "0 of 2 bootstrap peers connected for 3m", Hint: UnreachableHint,
		Code:  "bootstrap-unreachable",
		Lines: []string{"/dns4/b1/tcp/4747: connection refused", "/dns4/b2/udp/4747/quic-v1: no answer in 5 s"},
	}, BootstrapCheck(bootstrap.State{Wanted: 2, Failures: inVain, Alone: now.Add(-200 * time.Second)}, now))
}

func TestUnadmittedNodeDoesNotReportBootstrapPeersAsUnreachable(t *testing.T) {
	for _, c := range []struct {
		list   replica.AccessList
		detail string
	}{
		{replica.AccessList{Held: true}, "none of 1 bootstrap peers stays connected"},
		{replica.AccessList{Held: true, Role: gossipstate.RoleMember}, "none of 1 bootstrap peers is reachable"},
		{replica.AccessList{}, "none of 1 bootstrap peers is reachable"},
	} {
		problems := bootstrapProblems(bootstrap.State{Wanted: 1}, c.list)
		require.Len(t, problems, 1)
		require.Equal(t, c.detail, problems[0].Detail)
	}
}
