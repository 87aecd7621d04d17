package api_test

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestSocketIsPrivateWhereFchmodFails(t *testing.T) {
	t.Parallel()
	path := filepath.Join(sockettest.Dir(t), "api.sock")
	l, err := whitebox.OpenSocket("unix:"+path, path, func(uintptr) error { return syscall.EINVAL }) // as on macOS
	require.NoError(t, err)
	defer l.Close()
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	conn, err := net.Dial("unix", path)
	require.NoError(t, err)
	conn.Close()
}
