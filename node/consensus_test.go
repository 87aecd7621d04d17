package node

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus"
)

func TestTheConsensusCheckFailsOnlyForThisNodesOwnVoter(t *testing.T) {
	voters := []consensus.Voter{{Name: "n1"}, {Name: "n2", Problem: "is unreachable"}}
	require.Empty(t, consensusChecks(consensus.Status{State: consensus.StateOff}))
	for _, c := range []struct {
		status     consensus.Status
		want, code string
		detail     string
	}{
		{consensus.Status{State: consensus.StateReady, Voters: voters[:1]}, CheckOK, "", "has a leader"},
		{consensus.Status{State: consensus.StateReady, Voters: voters}, CheckWarn, CodeVoterMissing, "n2 is unreachable"},
		{consensus.Status{State: consensus.StateNoLeader, Voters: voters}, CheckWarn, CodeNoQuorum, "no leader; n2 is unreachable"},
		{consensus.Status{State: consensus.StateReady, ListDiffers: true}, CheckWarn, CodeVotersDiffer, "consensus.voters"},
		{consensus.Status{State: consensus.StateReplaced}, CheckWarn, CodeConsensusReplaced, "different group"},
		{consensus.Status{State: consensus.StateRolledBack}, CheckWarn, CodeConsensusRolledBack, "gone back"},
		{consensus.Status{State: consensus.StateReady, Pending: "is catching up"}, CheckFail, CodeVoterPending, "is catching up"},
		{consensus.Status{State: consensus.StateVotersUnknown}, CheckWarn, CodeVotersUnknown, "none of the voters"},
		{consensus.Status{State: consensus.StateNoLeader, Failure: syscall.ENOSPC}, CheckFail, CodeVoterFailed, "no space left"},
	} {
		check := consensusChecks(c.status)[0]
		require.Equal(t, c.want, check.Status, c.detail)
		require.Contains(t, check.Detail, c.detail)
		require.Equal(t, c.code == CodeVoterPending, len(voterChecks(c.status)) > 0, "readiness: %s", c.detail)
		if c.code != "" {
			require.Equal(t, c.code, consensusProblems(c.status)[0].Code)
		}
	}
}
