package silence

// This file decides from a transport's counters whether a connection is silent: it has sent something that needs an answer, and
// has got none between two checks. TCP reports unacknowledged data directly. QUIC reports only how many packets it has sent and
// received, so several packets must have left without any arriving.

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
)

// unansweredPackets is how many QUIC packets must be sent without an answer. One or two may be acknowledgements, which need none.
// A lost packet is followed by two probes, which makes three.
const unansweredPackets = 3

// acks is what a transport shows of one connection.
type acks struct {
	known    bool          // false if the transport shows nothing, as for a relayed connection
	received uint64        // grows with each answer
	timeout  time.Duration // within which the transport expects an answer

	sent uint64 // QUIC packets

	isTCP   bool
	pending bool   // TCP data is unacknowledged or unsent
	heard   uint64 // bytes of TCP data from the peer; unlike acknowledgements, they cannot come from a proxy
}

// answerTimeout is twice the probe timeout of RFC 9002, section 6.2.1, so that one lost packet is no silence.
func answerTimeout(rtt, deviation time.Duration) time.Duration {
	const maxAckDelay = 25 * time.Millisecond
	return 2 * (rtt + 4*deviation + maxAckDelay)
}

// progress follows the acks of a connection from one check to the next.
type progress struct {
	acks acks // at the latest check that found an answer, or nothing to wait for
}

// isSilent reports whether the connection has waited for an answer since the previous check, and has got none. It counts checks
// instead of time, so that a process that was suspended suspects nothing.
func (p *progress) isSilent(now acks) bool {
	before, isQUIC := p.acks, now.sent > 0
	if answered := now.received != before.received; answered || !before.known {
		p.acks = now
		return false
	}
	if isQUIC { // the packets of several checks add up
		return now.sent >= before.sent+unansweredPackets
	}
	if now.pending && before.pending {
		return true
	}
	p.acks = now
	return false
}

// ackReader reads acks. It is safe for concurrent use.
type ackReader struct{ tcp tcpReader }

func (r *ackReader) read(c network.Conn) acks {
	if probe.IsRelayed(c.RemoteMultiaddr()) {
		return acks{}
	}
	if q := (*quic.Conn)(nil); c.As(&q) {
		stats := q.ConnectionStats()
		return acks{known: true, received: stats.PacketsReceived, sent: stats.PacketsSent,
			timeout: answerTimeout(stats.SmoothedRTT, stats.MeanDeviation)}
	}
	local, isTCP := tcpEnd(c.LocalMultiaddr())
	remote, _ := tcpEnd(c.RemoteMultiaddr())
	if !isTCP || !remote.IsValid() {
		return acks{}
	}
	return r.tcp.read(local, remote)
}

func (r *ackReader) close() { r.tcp.close() }

// tcpEnd returns the IP address and the port with which addr begins, if that is a TCP port.
func tcpEnd(addr multiaddr.Multiaddr) (end netip.AddrPort, isTCP bool) {
	if len(addr) < 2 || addr[1].Code() != multiaddr.P_TCP {
		return end, false
	}
	if code := addr[0].Code(); code != multiaddr.P_IP4 && code != multiaddr.P_IP6 {
		return end, false
	}
	ip, _ := netip.AddrFromSlice(addr[0].RawValue())
	return netip.AddrPortFrom(ip, binary.BigEndian.Uint16(addr[1].RawValue())), true
}
