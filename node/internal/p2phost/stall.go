// This file watches TCP connections for data that the kernel retransmits without success.

package p2phost

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	// A connection is checked only after a write of largeWrite bytes, or after smallWrites bytes that the kernel may have merged into
	// large packets. An idle node is thus rarely woken.
	largeWrite  = 1000
	smallWrites = 8 << 10

	stallCheck = 500 * time.Millisecond // between checks while data is unacknowledged (guess)
	stallRetry = 5 * time.Second        // before the next check of a connection that was reported (guess)

	stallTimeouts = 2 // retransmission timeouts in a row that make a stall; about 0.8 s on a LAN
)

// watchedConn is a TCP connection that sends itself on stalls when it has stalled.
type watchedConn struct {
	manet.Conn
	socket syscall.RawConn
	stalls chan<- *watchedConn

	written  atomic.Int64 // bytes since the last check was scheduled
	checking atomic.Bool  // a check is scheduled
}

// watch wraps conn, unless it stays on this machine.
func watch(conn manet.Conn, stalls chan<- *watchedConn) manet.Conn {
	if s, ok := conn.(syscall.Conn); ok && !manet.IsIPLoopback(conn.RemoteMultiaddr()) {
		if socket, err := s.SyscallConn(); err == nil {
			return &watchedConn{Conn: conn, socket: socket, stalls: stalls}
		}
	}
	return conn
}

func (c *watchedConn) Write(b []byte) (int, error) {
	if c.written.Add(int64(len(b))) >= smallWrites || len(b) >= largeWrite {
		c.checkAfter(stallCheck)
	}
	return c.Conn.Write(b)
}

func (c *watchedConn) checkAfter(d time.Duration) {
	if c.checking.CompareAndSwap(false, true) {
		c.written.Store(0)
		time.AfterFunc(d, c.check)
	}
}

func (c *watchedConn) check() {
	c.checking.Store(false)
	switch unacknowledged, timeouts := sendState(c.socket); {
	case timeouts >= stallTimeouts:
		c.checkAfter(stallRetry)
		select {
		case c.stalls <- c:
		default:
		}
	case unacknowledged:
		c.checkAfter(stallCheck)
	}
}

// watchingUpgrader watches the connections of the TCP transport.
type watchingUpgrader struct {
	transport.Upgrader
	paths *Paths
}

func (u watchingUpgrader) Upgrade(
	ctx context.Context, t transport.Transport, conn manet.Conn, dir network.Direction, p peer.ID, scope network.ConnManagementScope,
) (transport.CapableConn, error) {
	return u.Upgrader.Upgrade(ctx, t, watch(conn, u.paths.stalls), dir, p, scope)
}

func (u watchingUpgrader) UpgradeGatedMaListener(t transport.Transport, l transport.GatedMaListener) transport.Listener {
	return u.Upgrader.UpgradeGatedMaListener(t, watchingListener{l, u.paths})
}

type watchingListener struct {
	transport.GatedMaListener
	paths *Paths
}

func (l watchingListener) Accept() (manet.Conn, network.ConnManagementScope, error) {
	for {
		conn, scope, err := l.GatedMaListener.Accept()
		if err != nil {
			return nil, nil, err
		}
		if !l.paths.stalledWithin(conn.RemoteMultiaddr(), refuseTCPFor) {
			return watch(conn, l.paths.stalls), scope, nil
		}
		conn.Close()
		scope.Done()
	}
}
