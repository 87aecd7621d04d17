//go:build unix

package main

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewConfigurationIsPrivateUntilItIsShared(t *testing.T) {
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "config.toml")
	group := os.Getegid()
	if nobody := 65534; os.Chown(data, nobody, nobody) == nil { // as root
		group = nobody
	}
	_, err := writeNew(file, "")
	require.NoError(t, err)
	var stat syscall.Stat_t
	require.NoError(t, syscall.Stat(file, &stat))
	require.EqualValues(t, 0o600, stat.Mode&0o777)

	require.NoError(t, shareWithGroupOf(data, file))
	require.NoError(t, syscall.Stat(file, &stat))
	require.EqualValues(t, 0o640, stat.Mode&0o777)
	require.EqualValues(t, group, stat.Gid)
}
