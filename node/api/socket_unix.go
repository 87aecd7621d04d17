//go:build unix

package api

import "syscall"

// restrictSocket gives a socket that is not yet bound the mode 0600.
func restrictSocket(fd uintptr) error { return syscall.Fchmod(int(fd), 0o600) }
