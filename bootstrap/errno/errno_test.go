package errno

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWindowsCodesMatchOnlyOnWindows(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: os.NewSyscallError("connectex", syscall.Errno(10061))}
	require.True(t, is("windows", refused, syscall.ECONNREFUSED))
	require.False(t, is("windows", refused, syscall.EADDRINUSE))
	require.True(t, is("windows", syscall.ECONNREFUSED, syscall.ECONNREFUSED), "our own code returns the constant")
	require.False(t, is("linux", syscall.Errno(112), syscall.ENOSPC), "112 is EHOSTDOWN there")
	require.False(t, Is(nil, syscall.ENOSPC))
}

func TestErrorsOfThisSystemMatch(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	_, err = net.Listen("tcp", l.Addr().String())
	require.True(t, Is(err, syscall.EADDRINUSE), err)

	require.NoError(t, l.Close())
	_, err = net.Dial("tcp", l.Addr().String())
	require.True(t, Is(err, syscall.ECONNREFUSED), err)
	formatted := fmt.Errorf("dial: %s", err)
	require.True(t, InText(formatted, syscall.ECONNREFUSED), err)
	require.False(t, InText(formatted, syscall.ENOSPC))
}

func TestPortableCodeDoesNotCompareWithUnixErrors(t *testing.T) {
	// Go gives EINVAL and ENOTDIR a meaning on Windows.
	portable := strings.NewReplacer("syscall.EINVAL", "", "syscall.ENOTDIR", "")
	comparison := regexp.MustCompile(`(errors\.Is\([^()]*,|[=!]=) syscall\.E[A-Z]+\b`)
	notForWindows := regexp.MustCompile(`_(test|linux|unix)\.go$`)
	module := os.DirFS("../..")
	require.NoError(t, fs.WalkDir(module, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "node_modules", file == "testnet/compare", file == "testnet/hostile":
			return fs.SkipDir
		case path.Ext(file) != ".go", notForWindows.MatchString(file):
			return nil
		}
		source, err := fs.ReadFile(module, file)
		require.Empty(t, comparison.FindString(portable.Replace(string(source))), "%s: use errno.Is", file)
		return err
	}))
}
