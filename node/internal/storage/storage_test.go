package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestAFullDiskFailsTheStorageCheck(t *testing.T) {
	dir := t.TempDir()
	require.NotEqual(t, feature.CheckFail, DiskCheck(dir, nil).Status)
	full := DiskCheck(dir, &os.PathError{Op: "write", Path: "state.db", Err: syscall.ENOSPC})
	require.Equal(t, feature.CheckFail, full.Status)
	require.Contains(t, full.Detail, "no space left in "+dir)
	broken := DiskCheck(dir, errors.New("input/output error"))
	require.Equal(t, feature.CheckFail, broken.Status)
	require.Contains(t, broken.Detail, "input/output error")
	dir = filepath.Join(dir, "missing")
	require.Equal(t, feature.CheckFail, DiskCheck(dir, nil).Status)
}

func TestUnwritableDiskIsReportedInStatus(t *testing.T) {
	require.Empty(t, storageProblems("/d", replica.Storage{}))
	require.Empty(t, storageProblems("/d", replica.Storage{Fault: store.ErrClosed}), "the node stops")
	for fault, code := range map[error]string{syscall.ENOSPC: "disk-full", syscall.EROFS: "store-unreadable"} {
		problems := storageProblems("/d", replica.Storage{Fault: fmt.Errorf("state store: commit: %w", fault)})
		require.Len(t, problems, 1)
		require.Equal(t, code, problems[0].Code)
		require.Equal(t, "error", problems[0].Level)
		require.Contains(t, problems[0].Detail, "/d")
		require.NotEmpty(t, problems[0].Hint)
	}
}
