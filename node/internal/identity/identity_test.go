package identity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestIdentityCheckFailsOnlyIfTheNodeStoppedWriting(t *testing.T) {
	require.Equal(t, feature.CheckOK, identityCheck(replica.Identity{}).Status)
	require.Equal(t, feature.CheckOK, identityCheck(replica.Identity{Withdrawn: 3}).Status, "that is over")
	require.Equal(t, feature.CheckOK, identityCheck(replica.Identity{Moved: true}).Status, "after a revert")
	require.Equal(t, feature.CheckWarn, identityCheck(replica.Identity{Moved: true, Contested: true}).Status)
	stopped := identityCheck(replica.Identity{Moved: true, Stopped: true})
	require.Equal(t, feature.CheckFail, stopped.Status)
	require.Contains(t, stopped.Detail, "has stopped writing")
}

func TestIdentityConflictIsReportedInStatus(t *testing.T) {
	require.Empty(t, identityProblems(replica.Identity{}))
	stopped := identityProblems(replica.Identity{Moved: true, Stopped: true, Withdrawn: 3})
	require.Len(t, stopped, 2)
	require.Equal(t, "identity-conflict", stopped[0].Code)
	require.Contains(t, stopped[0].Detail, "has stopped writing, and writes made since it started may be lost")
	require.Equal(t, "keys-withdrawn", stopped[1].Code)
	require.Contains(t, stopped[1].Detail, "3 shared keys")
	moved := identityProblems(replica.Identity{Moved: true, Contested: true})
	require.Len(t, moved, 1)
	require.Equal(t, "error", moved[0].Level)
}
