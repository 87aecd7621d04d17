// Package sockettest only supports tests. It provides directories for Unix sockets.
//
// Not a supported API: it may change in any release.
package sockettest

import (
	"os"
	"testing"
)

// Dir is like t.TempDir, but its path is short. That of t.TempDir can exceed the limit of a socket's path, above all on macOS.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "p2p")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
