//go:build unix

package locate

import (
	"io/fs"
	"os"
	"syscall"
)

// private reports whether this user owns a file and no other user may access it.
func private(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Getuid() && info.Mode().Perm()&0o077 == 0
}
