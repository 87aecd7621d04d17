// This file bounds the connections that a relay carries from readers to members.

package readers

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/pb"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/util"
)

const (
	maxHopRequest = 4096            // bytes, as in libp2p's relay
	hopTimeout    = 5 * time.Second // for the request or the refusal; a client sends its request at once (guess)
)

// Hop is a stream to a relay whose request is known. Reading it yields that request again.
type Hop struct {
	network.Stream
	Target peer.ID // to which the peer asks to be connected; "" if it asks for something else

	unread io.Reader
}

// ReadHop reads the request on a hop stream of the circuit relay protocol.
func ReadHop(s network.Stream) (*Hop, error) {
	_ = s.SetReadDeadline(time.Now().Add(hopTimeout)) // it fails only on a stream that has ended
	defer s.SetReadDeadline(time.Time{})
	var consumed bytes.Buffer
	reader := util.NewDelimitedReader(io.TeeReader(s, &consumed), maxHopRequest)
	defer reader.Close()
	var request pb.HopMessage
	if err := reader.ReadMsg(&request); err != nil {
		return nil, err
	}
	hop := &Hop{Stream: s, unread: io.MultiReader(&consumed, s)}
	if request.GetType() == pb.HopMessage_CONNECT {
		hop.Target, _ = peer.IDFromBytes(request.GetPeer().GetId()) // "" if it is malformed
	}
	return hop, nil
}

func (h *Hop) Read(b []byte) (int, error) { return h.unread.Read(b) }

// Refuse answers that a limit is reached, and waits until the peer has read that, since the connection is closed next.
func (h *Hop) Refuse() {
	defer h.Close()
	_ = h.SetDeadline(time.Now().Add(hopTimeout))
	answer := &pb.HopMessage{Type: pb.HopMessage_STATUS.Enum(), Status: pb.Status_RESOURCE_LIMIT_EXCEEDED.Enum()}
	if util.NewDelimitedWriter(h).WriteMsg(answer) == nil {
		_, _ = h.Stream.Read(make([]byte, 1)) // any outcome ends the wait
	}
}

// circuit is a Hop whose bytes count against the readers' rate, for as long as its peer is a reader.
type circuit struct {
	*Hop
	pool *Pool
}

// AddCircuit returns the stream that the relay must use in place of hop, or the limit that refuses it. The connection
// of hop must have a slot.
func (p *Pool) AddCircuit(hop *Hop) (network.Stream, *Limit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	toTarget := 0
	for other := range p.circuits {
		isReader := p.slots[other.Conn().RemotePeer()] != nil
		if isReader && other.Target == hop.Target {
			toTarget++
		}
	}
	if toTarget >= maxCircuits {
		return nil, LimitCircuits
	}
	c := &circuit{hop, p}
	p.circuits[c] = struct{}{}
	return c, nil
}

func (c *circuit) Read(b []byte) (int, error) {
	n, err := c.Hop.Read(b)
	c.pace(n)
	return n, err
}

func (c *circuit) Write(b []byte) (int, error) {
	c.pace(len(b))
	return c.Hop.Write(b)
}

// pace waits until the budget covers n bytes. The relay copies 2 KiB at a time, so the wait is short.
func (c *circuit) pace(n int) {
	if n > 0 && c.pool.Has(c.Conn().RemotePeer()) {
		_ = c.pool.total.WaitN(context.Background(), n) // it fails only if n exceeds the burst
	}
}

// The relay ends every stream with Close or Reset.

func (c *circuit) Close() error {
	c.release()
	return c.Hop.Close()
}

func (c *circuit) Reset() error {
	c.release()
	return c.Hop.Reset()
}

func (c *circuit) release() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	delete(c.pool.circuits, c)
}
