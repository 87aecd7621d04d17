package lab

import (
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// behind creates a lab with two public hosts, 0 and 1, and one host behind each NAT, numbered from 2.
func behind(t *testing.T, kinds ...NAT) *Lab {
	t.Helper()
	l := public(t, 2)
	for i, kind := range kinds {
		first, err := l.AddNAT(kind, 1)
		require.NoError(t, err)
		require.Equal(t, 2+i, first)
		require.NotEqual(t, l.Addr(first), l.OwnAddr(first))
	}
	return l
}

const port = 4747

// open opens a UDP socket on the tests' fixed port on host i.
func open(t *testing.T, l *Lab, i int) net.PacketConn {
	t.Helper()
	return socket(t, l, i, netip.AddrPortFrom(netip.IPv4Unspecified(), port).String())
}

func send(t *testing.T, conn net.PacketConn, to netip.AddrPort) {
	t.Helper()
	_, err := conn.WriteTo([]byte("hello"), net.UDPAddrFromAddrPort(to))
	require.NoError(t, err)
}

// receive waits for a datagram and returns its source. ok is false on a timeout.
func receive(t *testing.T, conn net.PacketConn, within time.Duration) (from netip.AddrPort, ok bool) {
	t.Helper()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(within)))
	_, addr, err := conn.ReadFrom(make([]byte, 1500))
	if err != nil {
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		return from, false
	}
	from = addr.(*net.UDPAddr).AddrPort()
	return netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), true
}

// seen sends a datagram to the socket to on host i, and returns the source address observed there.
func seen(t *testing.T, l *Lab, from net.PacketConn, i int, to net.PacketConn) netip.AddrPort {
	t.Helper()
	send(t, from, netip.AddrPortFrom(l.Addr(i), port))
	who, ok := receive(t, to, surely)
	require.True(t, ok)
	return who
}

func TestConeNATUsesOneMappingForAllDestinations(t *testing.T) {
	l := behind(t, Cone)
	a, b, inner := open(t, l, 0), open(t, l, 1), open(t, l, 2)
	require.Equal(t, netip.AddrPortFrom(l.Addr(2), port), seen(t, l, inner, 0, a))
	require.Equal(t, netip.AddrPortFrom(l.Addr(2), port), seen(t, l, inner, 1, b))
}

func TestSymmetricNATUsesADifferentPortPerDestination(t *testing.T) {
	l := public(t, 3)
	hidden, err := l.AddNAT(Symmetric, 1)
	require.NoError(t, err)
	inner := open(t, l, hidden)
	ports := map[uint16]bool{}
	for i := range hidden {
		other := open(t, l, i)
		from := seen(t, l, inner, i, other)
		require.Equal(t, l.Addr(hidden), from.Addr())
		require.Equal(t, from, seen(t, l, inner, i, other), "to one destination it stays the same")
		ports[from.Port()] = true
	}
	require.Greater(t, len(ports), 1, "two may be the same by chance, not all three")
}

func TestNATAdmitsOnlyReplies(t *testing.T) {
	for _, kind := range []NAT{Cone, Symmetric} {
		t.Run(string(kind), func(t *testing.T) {
			l := behind(t, kind)
			a, b, inner := open(t, l, 0), open(t, l, 1), open(t, l, 2)
			mapped := seen(t, l, inner, 0, a)
			send(t, b, mapped)
			send(t, socket(t, l, 0, "0.0.0.0:0"), mapped) // the right host, but the wrong port
			_, ok := receive(t, inner, patience)
			require.False(t, ok)
			send(t, a, mapped)
			from, ok := receive(t, inner, surely)
			require.True(t, ok)
			require.Equal(t, netip.AddrPortFrom(l.Addr(0), port), from)
		})
	}
}

// The NAT must not rewrite packets that only cross the gateway's own bridge.
func TestDelayBehindANATDoesNotChangeThePortMapping(t *testing.T) {
	l := behind(t, Cone)
	require.NoError(t, l.Delay(2, time.Millisecond))
	a, inner := open(t, l, 0), open(t, l, 2)
	mapped := seen(t, l, inner, 0, a)
	require.Equal(t, netip.AddrPortFrom(l.Addr(2), port), mapped)
	send(t, a, mapped)
	from, ok := receive(t, inner, surely)
	require.True(t, ok)
	require.Equal(t, netip.AddrPortFrom(l.Addr(0), port), from)
}

// Each host sends to the other's address as a public host observed it. The first packet to arrive is dropped, and
// creates no mapping.
func TestHolePunchingWorksOnlyThroughConeNATs(t *testing.T) {
	for _, kind := range []NAT{Cone, Symmetric} {
		t.Run(string(kind), func(t *testing.T) {
			l := behind(t, kind, kind)
			public, left, right := open(t, l, 0), open(t, l, 2), open(t, l, 3)
			leftSeen, rightSeen := seen(t, l, left, 0, public), seen(t, l, right, 0, public)
			send(t, left, rightSeen)
			_, ok := receive(t, right, patience)
			require.False(t, ok)
			send(t, right, leftSeen)
			if kind == Symmetric {
				_, ok = receive(t, left, patience)
				require.False(t, ok)
				return
			}
			from, ok := receive(t, left, surely)
			require.True(t, ok)
			require.Equal(t, rightSeen, from)
			send(t, left, rightSeen)
			_, ok = receive(t, right, surely)
			require.True(t, ok)
		})
	}
}

func TestBlockedNATPassesOnlyTCP(t *testing.T) {
	l := behind(t, Blocked)
	public, inner := open(t, l, 0), open(t, l, 2)
	send(t, inner, netip.AddrPortFrom(l.Addr(0), port))
	_, ok := receive(t, public, patience)
	require.False(t, ok)
	require.NoError(t, dial(t, l, 2, 0, dialPatience))
}

func TestForwardedNATAdmitsUnsolicitedTraffic(t *testing.T) {
	l := behind(t, Forwarded, Cone)
	public, inner := open(t, l, 0), open(t, l, 2)
	from := seen(t, l, public, 2, inner)
	require.Equal(t, netip.AddrPortFrom(l.Addr(0), port), from)
	require.Equal(t, netip.AddrPortFrom(l.Addr(2), port), seen(t, l, inner, 0, public))
	require.NoError(t, dial(t, l, 1, 2, dialPatience))
	require.NoError(t, dial(t, l, 3, 2, dialPatience), "from behind another NAT")
	var timeout net.Error
	require.ErrorAs(t, dial(t, l, 1, 3, time.Second), &timeout)
	require.True(t, timeout.Timeout(), "what is not forwarded is not refused either")
}

// dialPatience is the timeout for a dial that must succeed. A lost packet is retransmitted after one second, and again
// after two more.
const dialPatience = 20 * time.Second

// dial connects from host i to a TCP listener on host j.
func dial(t *testing.T, l *Lab, i, j int, limit time.Duration) (err error) {
	t.Helper()
	var listener net.Listener
	require.NoError(t, l.Do(j, func() { listener, err = net.Listen("tcp4", "0.0.0.0:80") }))
	require.NoError(t, err)
	defer listener.Close()
	require.NoError(t, l.Do(i, func() {
		var conn net.Conn
		d := net.Dialer{Timeout: limit}
		if conn, err = d.Dial("tcp4", netip.AddrPortFrom(l.Addr(j), 80).String()); err == nil {
			conn.Close()
		}
	}))
	return err
}

func TestNATMovesToAnotherAddress(t *testing.T) {
	l := behind(t, Cone)
	echo(t, l, 0)
	public, inner := open(t, l, 0), open(t, l, 2)
	require.Equal(t, l.Addr(2), seen(t, l, inner, 0, public).Addr())
	moved := netip.MustParseAddr("11.0.99.99")
	require.NoError(t, l.SetAddr(2, moved))
	require.Equal(t, moved, l.Addr(2))
	// The kernel forgets the old mapping a moment later.
	require.Eventually(t, func() bool {
		send(t, inner, netip.AddrPortFrom(l.Addr(0), port))
		from, ok := receive(t, public, patience)
		return ok && from.Addr() == moved
	}, surely, time.Millisecond)
}

func TestHostsBehindANATReachEachOther(t *testing.T) {
	l := public(t, 1)
	first, err := l.AddNAT(Cone, 2)
	require.NoError(t, err)
	require.Equal(t, 3, l.Hosts())
	require.Equal(t, l.Addr(first), l.Addr(first+1))
	echo(t, l, first)
	conn := socket(t, l, first+1, "0.0.0.0:0")
	require.Equal(t, 1, answers(t, conn, l.OwnAddr(first), 1, surely))
	require.NoError(t, l.Silence(first))
	require.Zero(t, answers(t, conn, l.OwnAddr(first), 1, patience))
}

func TestAddNATRejectsUnknownKindAndInvalidHostCount(t *testing.T) {
	l := public(t, 1)
	_, err := l.AddNAT("conical", 1)
	require.ErrorContains(t, err, "cone, symmetric, blocked, forwarded")
	_, err = l.AddNAT(Cone, 0)
	require.Error(t, err)
	require.Equal(t, 1, l.Hosts())
}
