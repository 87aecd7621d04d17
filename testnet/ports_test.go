package testnet

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

func TestFreePortsSkipsPortsThatAreTaken(t *testing.T) {
	root := Layout{Root: t.TempDir()}
	porttest.ReserveForTestnets(t, root.Root)
	lowest, highest, err := root.portRange()
	require.NoError(t, err)
	first, err := root.freePorts(3, nil)
	require.NoError(t, err)
	require.Len(t, first, 3)
	for _, p := range first {
		require.GreaterOrEqual(t, p, lowest)
		require.LessOrEqual(t, p, highest)
	}
	for name, listen := range map[string]func(addr string) (interface{ Close() error }, error){
		"TCP": func(addr string) (interface{ Close() error }, error) { return net.Listen("tcp", addr) },
		"UDP": func(addr string) (interface{ Close() error }, error) { return net.ListenPacket("udp", addr) },
	} {
		t.Run("a port in use for "+name+" is passed over", func(t *testing.T) {
			l, err := listen("127.0.0.1:" + strconv.Itoa(first[1]))
			require.NoError(t, err)
			defer l.Close()
			ports, err := root.freePorts(3, nil)
			require.NoError(t, err)
			require.NotContains(t, ports, first[1])
			require.Contains(t, ports, first[0])
		})
	}
	t.Run("a port of another testnet is passed over", func(t *testing.T) {
		ports, err := root.freePorts(3, map[int]bool{first[0]: true, first[2]: true})
		require.NoError(t, err)
		require.NotContains(t, ports, first[0])
		require.NotContains(t, ports, first[2])
		require.Contains(t, ports, first[1])
	})
	t.Run("none left is an error that counts them", func(t *testing.T) {
		taken := map[int]bool{}
		for p := lowest; p <= highest; p++ {
			taken[p] = p != first[0]
		}
		_, err := root.freePorts(2, taken)
		require.ErrorContains(t, err, fmt.Sprintf("only 1 of 2 ports between %d and %d are free", lowest, highest))
	})
}

func TestPortRangeComesFromTheFile(t *testing.T) {
	l := Layout{Root: t.TempDir()}
	first, last, err := l.portRange()
	require.NoError(t, err)
	require.Equal(t, []int{firstPort, lastPort}, []int{first, last})

	file := filepath.Join(l.Root, "ports.txt")
	require.NoError(t, os.WriteFile(file, []byte("5000-5010\r\n"), 0o600))
	first, last, err = l.portRange()
	require.NoError(t, err)
	require.Equal(t, []int{5000, 5010}, []int{first, last})

	for _, text := range []string{"", "5000", "5010-5000", "0-10", "5000-70000"} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		_, _, err = l.portRange()
		require.ErrorContains(t, err, "does not hold a range of ports", text)
	}
}
