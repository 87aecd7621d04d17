package p2phost

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sendStateOf returns the state of a TCP socket, or the zero value if it is closed.
func sendStateOf(socket syscall.RawConn) (s sendState) {
	_ = socket.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			s = sendState{pending: info.Unacked > 0 || info.Notsent_bytes > 0, acked: info.Bytes_acked, rtt: time.Duration(info.Rtt) * time.Microsecond}
		}
	})
	return s
}
