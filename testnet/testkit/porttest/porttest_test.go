package porttest

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReservedPortsAreDistinctAndFree(t *testing.T) {
	seen := map[int]bool{}
	for range 150 { // enough for random choices to collide
		port := Reserve(t)
		require.False(t, seen[port], "port %d was reserved twice", port)
		seen[port] = true
		l, err := net.Listen("tcp", loopback(port))
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
}
