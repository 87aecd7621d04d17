package faultnet

// This file applies faults to TCP. Only the dialer knows which node is at the other end, so it applies them in both directions. TCP
// loses no data: a dropped packet shows as a delay, and a partition as silence.

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"time"
)

const (
	firstRetransmit = 200 * time.Millisecond // Linux's shortest retransmission timeout; it doubles with each further loss
	lastRetransmit  = 16 * firstRetransmit
	segmentBytes    = 16 << 10
	window          = 256 // segments in flight
)

// DialContext is like the method of net.Dialer, for TCP addresses that have an IP address. Across a partition it waits.
func (n *Net) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	port := int(to.Port())
	if err := n.awaitPath(ctx, port); err != nil {
		return nil, err
	}
	if err := sleep(ctx, n.to(port).transit()+n.to(port).transit()); err != nil { // the handshake
		return nil, err
	}
	socket, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	go n.carry(port, far, socket)
	go n.carry(port, socket, far)
	return &conn{near, socket.LocalAddr(), socket.RemoteAddr()}, nil
}

// conn is one end of a pipe, with the addresses of the socket behind the other end.
type conn struct {
	net.Conn
	local, remote net.Addr
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// transit draws the time that one segment takes, including its retransmissions.
func (l link) transit() time.Duration {
	took := l.delay
	for timeout := firstRetransmit; l.drops(); timeout = min(2*timeout, lastRetransmit) {
		took += timeout
	}
	return took
}

// carry copies one direction of a connection in order, and then closes its destination. The close crosses the path as data does.
func (n *Net) carry(port int, from, to net.Conn) {
	type segment struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan segment, window)
	go func() {
		defer close(inFlight)
		for buffer := make([]byte, segmentBytes); ; {
			size, err := from.Read(buffer)
			inFlight <- segment{bytes.Clone(buffer[:size]), time.Now().Add(n.to(port).transit())}
			if err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for s := range inFlight {
		time.Sleep(time.Until(s.due))
		_ = n.awaitPath(context.Background(), port)
		if len(s.data) > 0 {
			_, _ = to.Write(s.data) // after a failure, the other direction closes from
		}
	}
}
