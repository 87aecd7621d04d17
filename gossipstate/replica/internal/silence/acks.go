package silence

// This file reads the acknowledgements of a connection from its transport.

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
)

// unansweredPackets is how many QUIC packets show that one needs an answer. An idle connection may end with acknowledgements, which
// get none, whereas a lost packet is repeated in pairs.
const unansweredPackets = 3

// acks is what a transport shows of one connection.
type acks struct {
	known    bool   // the other fields are valid
	received uint64 // grows with each answer
	sent     uint64 // QUIC only: packets
	pending  bool   // TCP only: data is unacknowledged or unsent
	isTCP    bool
	heard    uint64        // TCP only: bytes of data from the peer, which a proxy does not make up
	timeout  time.Duration // within which the transport expects an answer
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
	before := p.acks
	switch {
	case !before.known, now.received != before.received:
	case now.sent >= before.sent+unansweredPackets:
		return true
	case now.sent > 0:
		return false // keep the count
	case now.pending && before.pending:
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
