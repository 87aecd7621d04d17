//go:build linux || darwin

// This file holds the free disk space query for platforms with statfs.

package storage

import (
	"os"
	"syscall"
)

// diskSpace returns the bytes available to this user on the file system of dir, and its total size.
func diskSpace(dir string) (free, total uint64, err error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	blocks := s.Bavail
	if os.Geteuid() == 0 {
		blocks = s.Bfree // includes the blocks reserved for root
	}
	return blocks * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}
