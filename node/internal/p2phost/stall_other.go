//go:build !linux

package p2phost

import "syscall"

// sendState reports no stall. Unlike Linux, macOS and Windows by default shrink the packets of a stalled connection themselves.
func sendState(syscall.RawConn) (unacknowledged bool, timeouts int) { return false, 0 }
