package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFindsWhatFailsOnlyOnOtherPlatforms(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":     "module example\n\ngo 1.27\n\nrequire dependency v0.0.0\n\nreplace dependency => ./dep\n",
		"a.go":       "package a\n\nimport (\n\"dependency\"\n\"syscall\"\n)\n\nfunc F() error { return syscall.Kill(dependency.Large(), 0) }\n",
		"dep/go.mod": "module dependency\n\ngo 1.27\n",
		"dep/b.go":   "package dependency\n\nfunc Large() int { return 1 << 40 }\n",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	c := newChecker(dir)
	require.NoError(t, c.check("darwin/arm64"))
	require.ErrorContains(t, c.check("linux/arm"), "overflows")
	require.ErrorContains(t, c.check("windows/amd64"), "undefined: syscall.Kill")
	require.ErrorContains(t, c.check("linux"), "expected GOOS/GOARCH")
}
