package boltfile

import (
	"os"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// releasePages takes what was read of the file out of this process's memory. The system may keep it in its own cache, from where it
// comes back when it is needed.
func releasePages(tx *bbolt.Tx) error {
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, tx.DB().Info().Data, uintptr(tx.Size()), unix.MADV_DONTNEED); errno != 0 {
		return errno
	}
	return nil
}

// canCopy reports whether file can be replaced by one of size bytes, without filling the disk or changing the file's owner.
func canCopy(file *os.File, size int64) bool {
	var info unix.Stat_t
	var disk unix.Statfs_t
	if unix.Fstat(int(file.Fd()), &info) != nil || unix.Fstatfs(int(file.Fd()), &disk) != nil {
		return false
	}
	return int(info.Uid) == os.Geteuid() && disk.Bavail*uint64(disk.Bsize) >= uint64(size)
}
