package p2phost

import (
	"syscall"
	"testing"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"
)

// A peer that never reads leaves data unsent without any retransmission, as a virtual link with a smaller MTU does.
func TestUnsentDataIsReportedAsStall(t *testing.T) {
	listener, err := manet.Listen(multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	defer listener.Close()
	conn, err := manet.Dial(listener.Multiaddr())
	require.NoError(t, err)
	defer conn.Close()
	socket, err := conn.(syscall.Conn).SyscallConn()
	require.NoError(t, err)
	stalls := make(chan *watchedConn, 1)
	watched := &watchedConn{Conn: conn, socket: socket, stalls: stalls}
	go func() {
		for err := error(nil); err == nil; {
			_, err = watched.Write(make([]byte, largeBurst/2))
		}
	}()
	require.Eventually(t, func() bool { return len(stalls) > 0 }, time.Minute, 50*time.Millisecond)
}
