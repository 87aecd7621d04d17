package faultnet

// This file applies faults to UDP, and so to QUIC.

import (
	"bytes"
	"net"
	"time"
)

// ListenUDP is like net.ListenUDP. The socket delays and drops what it sends, and drops what arrives across a partition.
func (n *Net) ListenUDP(network string, address *net.UDPAddr) (net.PacketConn, error) {
	socket, err := net.ListenUDP(network, address)
	if err != nil {
		return nil, err
	}
	return &packetConn{socket, n}, nil
}

// bufferedConn is the part of a UDP socket that packetConn passes on. QUIC would use the other methods to bypass ReadFrom and WriteTo.
type bufferedConn interface {
	net.PacketConn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

type packetConn struct {
	bufferedConn
	net *Net
}

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		size, from, err := c.bufferedConn.ReadFrom(b)
		if err != nil || !c.net.to(from.(*net.UDPAddr).Port).cut {
			return size, from, err
		}
	}
}

func (c *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	var l link
	if udp, ok := to.(*net.UDPAddr); ok {
		l = c.net.to(udp.Port)
	}
	switch {
	case l.cut || l.drops():
	case l.delay > 0:
		packet := bytes.Clone(b)
		time.AfterFunc(l.delay, func() { _, _ = c.bufferedConn.WriteTo(packet, to) })
	default:
		return c.bufferedConn.WriteTo(b, to)
	}
	return len(b), nil
}
