//go:build unix

package locate

import (
	"io/fs"
	"syscall"
)

// FileOwner returns the user and group that own a file. It reports false on systems that control access by other means
// than an owner and mode bits.
func FileOwner(info fs.FileInfo) (uid, gid int, ok bool) {
	sys, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(sys.Uid), int(sys.Gid), true
}
