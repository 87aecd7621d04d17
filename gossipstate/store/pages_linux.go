package store

import (
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// releasePages takes what was read of the file out of this process's memory. The system may keep it in its own cache, from where it
// comes back when it is needed.
func (s *Store) releasePages() error {
	return s.view("release pages", func(tx *bbolt.Tx) error { // the transaction prevents a remap of the file
		_, _, errno := unix.Syscall(unix.SYS_MADVISE, s.db.Info().Data, uintptr(tx.Size()), unix.MADV_DONTNEED)
		if errno != 0 {
			return errno
		}
		return nil
	})
}
