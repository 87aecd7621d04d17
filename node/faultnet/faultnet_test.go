package faultnet

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	patience = time.Minute
	silence  = 300 * time.Millisecond
)

// newNet returns a Net, and a function that changes its rules and waits until they apply.
func newNet(t *testing.T, first Rules) (*Net, func(Rules)) {
	t.Helper()
	home := t.TempDir()
	require.Nil(t, Open(home), "outside a testnet")
	set := func(r Rules) {
		text, err := json.Marshal(r)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(home, "next"), text, 0o600))
		require.NoError(t, os.Rename(filepath.Join(home, "next"), filepath.Join(home, File)))
		time.Sleep(Refresh)
	}
	set(first)
	return Open(home), set
}

func read(c net.Conn, size int, limit time.Duration) (string, error) {
	if err := c.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return "", err
	}
	b := make([]byte, size)
	_, err := io.ReadFull(c, b)
	return string(b), err
}

func TestTCPIsSilentAcrossAPartitionAndLosesNothing(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	ports := []int{listener.Addr().(*net.TCPAddr).Port}
	n, set := newNet(t, Rules{Ports: ports})
	dialer, err := n.DialContext(t.Context(), "tcp", listener.Addr().String())
	require.NoError(t, err)
	defer dialer.Close()
	acceptor, err := listener.Accept()
	require.NoError(t, err)
	defer acceptor.Close()
	require.Equal(t, acceptor.RemoteAddr().String(), dialer.LocalAddr().String())
	ends := []net.Conn{dialer, acceptor}
	send := func(text string) {
		for _, c := range ends {
			_, err := c.Write([]byte(text))
			require.NoError(t, err)
		}
	}
	receive := func(want string) {
		for _, c := range ends {
			got, err := read(c, len(want), patience)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}

	set(Rules{Ports: ports, Cut: ports})
	send("held")
	for _, c := range ends {
		_, err := read(c, 1, silence)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	}
	brief, cancel := context.WithTimeout(t.Context(), silence)
	defer cancel()
	_, err = n.DialContext(brief, "tcp", listener.Addr().String())
	require.ErrorIs(t, err, context.DeadlineExceeded, "a dial is not refused")

	set(Rules{Ports: ports, Delay: silence, Loss: 0.1})
	receive("held")
	sent := time.Now()
	for _, digit := range "0123456789" {
		send(string(digit))
	}
	receive("0123456789")
	require.GreaterOrEqual(t, time.Since(sent), silence)

	set(Rules{Ports: ports, Cut: ports})
	require.NoError(t, dialer.Close())
	_, err = read(acceptor, 1, silence)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the close does not cross the partition")
	set(Rules{Ports: ports})
	_, err = read(acceptor, 1, patience)
	require.ErrorIs(t, err, io.EOF)
}

func TestUDPIsDroppedAndDelayed(t *testing.T) {
	loopback := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}
	other, err := net.ListenUDP("udp", loopback)
	require.NoError(t, err)
	defer other.Close()
	ports := []int{other.LocalAddr().(*net.UDPAddr).Port}
	n, set := newNet(t, Rules{Ports: ports, Cut: ports})
	own, err := n.ListenUDP("udp", loopback)
	require.NoError(t, err)
	defer own.Close()
	send := func(from, to net.PacketConn, b byte) {
		_, err := from.WriteTo([]byte{b}, to.LocalAddr())
		require.NoError(t, err)
	}
	next := func(c net.PacketConn, limit time.Duration) (byte, error) {
		require.NoError(t, c.SetReadDeadline(time.Now().Add(limit)))
		var b [1]byte
		_, _, err := c.ReadFrom(b[:])
		return b[0], err
	}

	send(own, other, 'x')
	send(other, own, 'x')
	for _, c := range []net.PacketConn{own, other} {
		_, err := next(c, silence)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	}

	set(Rules{Ports: ports, Delay: silence})
	sent := time.Now()
	send(own, other, 'd')
	got, err := next(other, patience)
	require.NoError(t, err)
	require.EqualValues(t, 'd', got)
	require.GreaterOrEqual(t, time.Since(sent), silence)

	set(Rules{Ports: ports, Loss: 0.5})
	for range 100 {
		send(own, other, 'l')
	}
	set(Rules{Cut: ports, Loss: 0.99}) // the port is no node's now, so no rule applies
	send(own, other, '.')
	arrived := 0
	for got, err = next(other, patience); err == nil && got == 'l'; got, err = next(other, patience) {
		arrived++
	}
	require.NoError(t, err)
	require.InDelta(t, 50, arrived, 35, "seven standard deviations")
}
