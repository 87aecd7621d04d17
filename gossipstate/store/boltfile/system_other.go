//go:build !linux

package boltfile

import (
	"os"
	"runtime"

	"go.etcd.io/bbolt"
)

func releasePages(*bbolt.Tx) error { return nil }

// canCopy is false on Windows, which cannot replace an open file. Elsewhere a copy that does not fit fails and is removed.
func canCopy(*os.File, int64) bool { return runtime.GOOS != "windows" }
