//go:build !linux

package p2phost

import "syscall"

// sendStateOf reports no stall. Unlike Linux, macOS and Windows by default shrink the packets of a stalled connection themselves.
func sendStateOf(syscall.RawConn) sendState { return sendState{} }
