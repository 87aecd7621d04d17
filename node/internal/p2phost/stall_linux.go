package p2phost

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// sendState reports whether a TCP socket has unacknowledged data, and how many retransmission timeouts in a row it has had.
func sendState(socket syscall.RawConn) (unacknowledged bool, timeouts int) {
	_ = socket.Control(func(fd uintptr) { // a closed socket has neither
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			unacknowledged, timeouts = info.Unacked > 0, int(info.Retransmits)
		}
	})
	return unacknowledged, timeouts
}
