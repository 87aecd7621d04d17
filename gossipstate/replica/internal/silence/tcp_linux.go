package silence

// This file asks the kernel about a TCP socket by its addresses, as ss does. libp2p does not give access to the socket itself.
// The messages are those of sock_diag(7) and linux/inet_diag.h.

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	diagInfo    = 2  // INET_DIAG_INFO: the attribute with a struct tcp_info
	diagMsgSize = 72 // of struct inet_diag_msg
	established = 1  // TCP_ESTABLISHED
)

// diagRequest is a netlink header and a struct inet_diag_req_v2.
type diagRequest struct {
	header                          unix.NlMsghdr
	family, protocol, extensions, _ uint8
	states                          uint32
	localPort, remotePort           [2]byte
	localIP, remoteIP               [16]byte
	device                          uint32
	cookie                          [2]uint32
}

// tcpReader holds a netlink socket, which it opens at the first use. It is safe for concurrent use.
type tcpReader struct {
	mu     sync.Mutex
	opened bool
	socket int
	answer [2048]byte
}

func (r *tcpReader) read(local, remote netip.AddrPort) acks {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.opened {
		socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
		if err != nil {
			return acks{}
		}
		r.opened, r.socket = true, socket
	}
	// The kernel has queued its one answer when the write returns.
	if _, err := unix.Write(r.socket, newRequest(local, remote)); err != nil {
		return acks{}
	}
	n, err := unix.Read(r.socket, r.answer[:])
	if err != nil {
		return acks{}
	}
	return parseAnswer(r.answer[:n])
}

func (r *tcpReader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.opened {
		r.opened = false
		_ = unix.Close(r.socket) // nothing was written that could be lost
	}
}

func newRequest(local, remote netip.AddrPort) []byte {
	const size, noCookie = unsafe.Sizeof(diagRequest{}), ^uint32(0)
	q := &diagRequest{
		header: unix.NlMsghdr{Len: uint32(size), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST},
		family: unix.AF_INET6, protocol: unix.IPPROTO_TCP, extensions: 1 << (diagInfo - 1),
		states: 1 << established, cookie: [2]uint32{noCookie, noCookie},
	}
	if local.Addr().Is4() {
		q.family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.localPort[:], local.Port())
	binary.BigEndian.PutUint16(q.remotePort[:], remote.Port())
	copy(q.localIP[:], local.Addr().AsSlice())
	copy(q.remoteIP[:], remote.Addr().AsSlice())
	return unsafe.Slice((*byte)(unsafe.Pointer(q)), size)
}

// parseAnswer returns the zero value for an error, and for the listener that the kernel names if no connection matches.
func parseAnswer(b []byte) acks {
	const attributes = unix.SizeofNlMsghdr + diagMsgSize
	if len(b) < attributes || binary.NativeEndian.Uint16(b[4:]) != unix.SOCK_DIAG_BY_FAMILY {
		return acks{}
	}
	for b = b[attributes:]; len(b) >= unix.SizeofRtAttr; {
		length, kind := int(binary.NativeEndian.Uint16(b)), binary.NativeEndian.Uint16(b[2:])
		if length < unix.SizeofRtAttr || length > len(b) {
			break
		}
		if kind == diagInfo {
			return acksOf(b[unix.SizeofRtAttr:length])
		}
		b = b[min(len(b), (length+3)&^3):]
	}
	return acks{}
}

// acksOf reads a struct tcp_info, which grows with the kernel's version.
func acksOf(encoded []byte) acks {
	var info unix.TCPInfo
	n := copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unsafe.Sizeof(info)), encoded)
	if n <= int(unsafe.Offsetof(info.Notsent_bytes)) || info.State != established {
		return acks{}
	}
	// Data stays unsent if the machine has lost its route, or if one of its virtual links drops the packets.
	return acks{
		known: true, isTCP: true, received: info.Bytes_acked, heard: info.Bytes_received,
		pending: info.Unacked > 0 || info.Notsent_bytes > 0,
		timeout: answerTimeout(time.Duration(info.Rtt)*time.Microsecond, time.Duration(info.Rttvar)*time.Microsecond),
	}
}
