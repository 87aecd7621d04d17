//go:build unix

package main

import (
	"os"
	"syscall"
)

// becomeOwner makes a process of root continue as the owner of dir, so that this user can read the files that it creates there.
func becomeOwner(dir string) error {
	var owner syscall.Stat_t
	if err := syscall.Stat(dir, &owner); err != nil || os.Geteuid() != 0 || owner.Uid == 0 {
		return err
	}
	if err := syscall.Setgroups(nil); err != nil {
		return err
	}
	if err := syscall.Setgid(int(owner.Gid)); err != nil {
		return err
	}
	return syscall.Setuid(int(owner.Uid))
}

// shareWithGroupOf lets the group of dir read file. It does nothing if dir does not exist.
func shareWithGroupOf(dir, file string) error {
	var owner syscall.Stat_t
	if syscall.Stat(dir, &owner) != nil {
		return nil
	}
	if err := os.Chown(file, -1, int(owner.Gid)); err != nil {
		return err
	}
	return os.Chmod(file, 0o640)
}
