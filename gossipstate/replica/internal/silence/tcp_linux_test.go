package silence

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestKernelShowsAcknowledgedAndPendingData(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			listener, err := net.Listen("tcp", address)
			if err != nil {
				t.Skip("the machine lacks this address:", err)
			}
			defer listener.Close()
			conn, err := net.Dial("tcp", listener.Addr().String())
			require.NoError(t, err)
			defer conn.Close()
			var r tcpReader
			defer r.close()
			local, remote := conn.LocalAddr().(*net.TCPAddr).AddrPort(), conn.RemoteAddr().(*net.TCPAddr).AddrPort()

			idle := r.read(local, remote)
			require.True(t, idle.known)
			require.False(t, idle.pending)
			require.False(t, r.read(remote, remote).known, "only a listener matches")

			go func() { _, _ = conn.Write(make([]byte, 64<<20)) }() // the peer never reads
			var p progress
			require.Eventually(t, func() bool { return p.isSilent(r.read(local, remote)) }, time.Minute, 50*time.Millisecond)
			require.Greater(t, r.read(local, remote).received, idle.received)
		})
	}
}
