package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// requireOnly checks that path holds text, and that its directory has no other file.
func requireOnly(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, text, string(data))
	files, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, files, 1)
}

func TestWriteCreatesDirectoriesAndReusesTemporaryFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b", "file")
	require.NoError(t, Write(path, []byte("old")))
	require.NoError(t, os.WriteFile(path+"~", []byte("left by a crash"), 0o600))
	require.NoError(t, Write(path, []byte("new")))
	requireOnly(t, path, "new")
}

func TestFailedReplaceKeepsOldContent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, Replace(path, content([]byte("old"))))
	err := Replace(path, func(w io.Writer) error { return errors.Join(content([]byte("half"))(w), io.ErrUnexpectedEOF) })
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	requireOnly(t, path, "old")
}

func TestCreateDoesNotOverwrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "file")
	require.NoError(t, Create(path, []byte("first")))
	require.ErrorIs(t, Create(path, []byte("second")), fs.ErrExist)
	requireOnly(t, path, "first")
}
