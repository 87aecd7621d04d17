package node

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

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
