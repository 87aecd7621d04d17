// This file watches TCP connections for data that makes no progress.

package p2phost

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	// A connection is checked only after largeBurst bytes within a second, which the kernel may merge into a large packet, or after
	// smallWrites bytes in total. An idle node is thus rarely woken.
	largeBurst  = 1000
	smallWrites = 8 << 10

	stallCheck = 500 * time.Millisecond // between checks while data is pending, besides two round trips (guess)
	stallRetry = 3 * time.Second        // before the next check of a connection that was reported (guess)
)

// sendState is the progress of the sending side of a TCP socket.
type sendState struct {
	pending bool   // data is unacknowledged or unsent; it stays unsent if a virtual link of this machine drops it
	acked   uint64 // bytes
	rtt     time.Duration
}

// watchedConn is a TCP connection that sends itself on stalls when it has stalled.
type watchedConn struct {
	manet.Conn
	socket syscall.RawConn
	stalls chan<- *watchedConn

	mu       sync.Mutex
	written  int   // bytes since the last check
	second   int64 // Unix time of the latest write
	burst    int   // bytes written in that second
	checking bool  // a check is scheduled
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
	c.mu.Lock()
	if now := time.Now().Unix(); now != c.second {
		c.second, c.burst = now, 0
	}
	c.written, c.burst = c.written+len(b), c.burst+len(b)
	if !c.checking && (c.burst >= largeBurst || c.written >= smallWrites) {
		c.checking = true
		time.AfterFunc(stallCheck, func() { c.check(sendState{}) })
	}
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// check reports a stall if none of the data that was pending at the previous check has been acknowledged. It repeats until the
// connection is quiet.
func (c *watchedConn) check(previous sendState) {
	state := sendStateOf(c.socket)
	delay := stallCheck + 2*state.rtt
	if previous.pending && state.pending && state.acked == previous.acked {
		delay = stallRetry
		select {
		case c.stalls <- c:
		default:
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.checking, c.written = state.pending || c.written >= largeBurst, 0; c.checking {
		time.AfterFunc(delay, func() { c.check(state) })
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
