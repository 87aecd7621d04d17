//go:build !linux

package api

import "net"

// peerUID always reports false, because peer credentials are only read on Linux.
func peerUID(net.Conn) (uid uint32, ok bool) { return 0, false }
