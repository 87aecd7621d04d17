// This file checks listen addresses, and explains why one cannot be bound.

package p2phost

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Listenable returns the addresses whose ports can be bound. It fails if none can, or if any cannot and strict is set.
func Listenable(addrs []multiaddr.Multiaddr, strict bool, log *slog.Logger) ([]multiaddr.Multiaddr, error) {
	var left []multiaddr.Multiaddr
	var first error
	for _, addr := range addrs {
		err := checkPort(addr)
		switch {
		case err == nil:
			left = append(left, addr)
		case strict:
			return nil, err
		default:
			log.Warn(err.Error(), "code", "listen-lost")
			first = cmp.Or(first, err)
		}
	}
	if len(left) == 0 {
		return nil, first
	}
	return left, nil
}

// checkPort binds a fixed port without SO_REUSEPORT and releases it again. libp2p itself would share a TCP port with another
// node, and the kernel would then distribute connections between the two.
func checkPort(addr multiaddr.Multiaddr) error {
	kind, hostport, err := manet.DialArgs(addr)
	if err != nil {
		return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %s: %v", addr, err), "use an address such as /ip4/0.0.0.0/tcp/4747")
	}
	if _, port, _ := net.SplitHostPort(hostport); port == "0" {
		return nil
	}
	var closer interface{ Close() error }
	if kind[:3] == "tcp" {
		closer, err = net.Listen(kind, hostport)
	} else {
		closer, err = net.ListenPacket(kind, hostport)
	}
	if err != nil {
		return portError(addr, err)
	}
	return closer.Close()
}

func portError(addr multiaddr.Multiaddr, err error) error {
	_, hostport, _ := manet.DialArgs(addr)
	_, port, _ := net.SplitHostPort(hostport)
	switch {
	case errno.Is(err, syscall.EADDRINUSE):
		return feature.NewError("port-in-use", err, fmt.Sprintf("port %s of %s is in use by another process", port, addr),
			fmt.Sprintf("stop that process, or use --listen %s", withPort0(addr)))
	case errno.Is(err, syscall.EADDRNOTAVAIL):
		return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %s: that address is not on this machine", addr), "use /ip4/0.0.0.0/...")
	case errno.Is(err, syscall.EACCES):
		return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %s: no permission to use port %s", addr, port), "use a port above 1023")
	case errno.Is(err, syscall.EAFNOSUPPORT):
		return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %s: this machine does not support that address family", addr),
			"choose other addresses with --listen, or set network.listen_strict = false to skip this one")
	default:
		return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %s: %v", addr, err), "choose another address with --listen")
	}
}

// withPort0 returns addr with its port replaced by 0.
func withPort0(addr multiaddr.Multiaddr) multiaddr.Multiaddr {
	var out multiaddr.Multiaddr
	multiaddr.ForEach(addr, func(c multiaddr.Component) bool {
		switch c.Protocol().Code {
		case multiaddr.P_TCP, multiaddr.P_UDP:
			out = append(out, multiaddr.StringCast("/"+c.Protocol().Name+"/0")...)
		default:
			out = append(out, c)
		}
		return true
	})
	return out
}

// ListenError explains why libp2p could not create a host.
func ListenError(listen []multiaddr.Multiaddr, err error) error {
	for _, addr := range listen {
		if again := checkPort(addr); again != nil {
			return again // the port was taken after the first check
		}
	}
	return feature.NewError("listen-lost", err, fmt.Sprintf("can't listen on %v: %v", listen, err), "choose other addresses with --listen")
}

// CheckListening reports the addresses that libp2p skipped without an error.
func CheckListening(asked, bound []multiaddr.Multiaddr, strict bool, log *slog.Logger) error {
	for _, addr := range asked {
		if listens(bound, addrs.Canonical(addr)) {
			continue
		}
		err := portError(addr, errors.New("libp2p skipped the address"))
		if strict {
			return err
		}
		log.Warn(err.Error(), "code", "listen-lost")
	}
	return nil
}

// listens reports whether addrs contains addr, where port 0 in addr matches any port.
func listens(addrs []multiaddr.Multiaddr, addr multiaddr.Multiaddr) bool {
	for _, have := range addrs {
		if have.Equal(addr) || withPort0(have).Equal(addr) {
			return true
		}
	}
	return false
}
