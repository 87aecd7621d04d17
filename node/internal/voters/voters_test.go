package voters

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestTheConsensusCheckFailsOnlyForThisNodesOwnVoter(t *testing.T) {
	voters := []consensus.Voter{{Name: "n1"}, {Name: "n2", Problem: "is unreachable"}}
	require.Empty(t, consensusChecks(consensus.Status{State: consensus.StateOff}))
	for _, c := range []struct {
		status     consensus.Status
		want, code string
		detail     string
	}{
		{consensus.Status{State: consensus.StateReady, Voters: voters[:1]}, feature.CheckOK, "", "has a leader"},
		{consensus.Status{State: consensus.StateReady, Voters: voters}, feature.CheckWarn, "voter-missing", "n2 is unreachable"},
		{consensus.Status{State: consensus.StateNoLeader, Voters: voters}, feature.CheckWarn, "no-quorum", "no leader; n2 is unreachable"},
		{consensus.Status{State: consensus.StateReady, ListDiffers: true}, feature.CheckWarn, "voters-differ", "consensus.voters"},
		{consensus.Status{State: consensus.StateReplaced}, feature.CheckWarn, "consensus-replaced", "different group"},
		{consensus.Status{State: consensus.StateRolledBack}, feature.CheckWarn, "consensus-rolled-back", "gone back"},
		{consensus.Status{State: consensus.StateReady, Pending: "is catching up"}, feature.CheckFail, "voter-pending", "is catching up"},
		{consensus.Status{State: consensus.StateVotersUnknown}, feature.CheckWarn, "voters-unknown", "none of the voters"},
		{consensus.Status{State: consensus.StateNoLeader, Failure: syscall.ENOSPC}, feature.CheckFail, "voter-failed", "no space left"},
	} {
		check := consensusChecks(c.status)[0]
		require.Equal(t, c.want, check.Status, c.detail)
		require.Contains(t, check.Detail, c.detail)
		require.Equal(t, c.code == "voter-pending", len(voterChecks(c.status)) > 0, "readiness: %s", c.detail)
		if c.code != "" {
			require.Equal(t, c.code, consensusProblems(c.status)[0].Code)
		}
	}
}
