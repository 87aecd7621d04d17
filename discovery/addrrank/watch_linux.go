package addrrank

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// notifyInterfaces calls check at the start, and soon after each change of a link or an address. Unlike polling, that costs an idle node
// nothing. It returns when ctx is done, or if the kernel's notifications are not available.
func notifyInterfaces(ctx context.Context, check func()) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	defer socket.Close()
	if unix.Bind(fd, &unix.SockaddrNetlink{Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR}) != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	check()
	var due time.Time
	for socket.SetReadDeadline(due) == nil {
		var message [1]byte // its content does not matter
		switch _, err := socket.Read(message[:]); {
		case errors.Is(err, os.ErrDeadlineExceeded):
			due = time.Time{}
			check()
		case err != nil && !errors.Is(err, unix.ENOBUFS): // ENOBUFS reports lost notifications
			return
		case due.IsZero():
			due = time.Now().Add(interfacesSettle)
		}
	}
}
