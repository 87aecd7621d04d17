package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"net"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// identities only connects, with a new identity for each turn.
func identities(e *enemy) turn {
	return func(context.Context) error {
		e.sent(1)
		return errDone
	}
}

// halfOpen opens streams until the node refuses more, and sends only the first byte of a length prefix on each.
func halfOpen(e *enemy) turn {
	beginning := []byte{0x80}
	return e.opens(map[protocol.ID][]byte{
		"":                     beginning,
		e.protocol("sync"):     beginning,
		e.protocol("beat"):     beginning,
		e.protocol("peers"):    {16},
		e.protocol("kad"):      beginning,
		pubsub.GossipSubID_v11: beginning,
		identify.IDPush:        beginning,
		ping.ID:                beginning,
	})
}

// promises opens streams like halfOpen, and sends on each a frame of the maximum size without its last byte.
func promises(e *enemy) turn {
	frame := func(size uint64) []byte { return append(binary.AppendUvarint(nil, size), make([]byte, size-1)...) }
	return e.opens(map[protocol.ID][]byte{
		e.protocol("sync"):     frame(wire.MaxFrame),
		e.protocol("beat"):     frame(wire.MaxFrame),
		e.protocol("kad"):      frame(network.MessageSizeMax),
		pubsub.GossipSubID_v11: frame(wire.MaxRumor),
		identify.IDPush:        frame(4 << 10),
	})
}

// opens returns a turn that opens one stream per protocol, writes the given bytes, and leaves it open. The empty
// protocol stands for a stream that is still negotiating.
func (e *enemy) opens(beginnings map[protocol.ID][]byte) turn {
	return func(ctx context.Context) error {
		for id, beginning := range beginnings {
			if err := e.leaveOpen(ctx, id, beginning); err != nil {
				return err
			}
			e.sent(1)
		}
		return nil
	}
}

func (e *enemy) leaveOpen(ctx context.Context, id protocol.ID, beginning []byte) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var s network.Stream
	var err error
	if id == "" {
		s, err = e.host.Network().NewStream(ctx, e.node.ID)
	} else {
		s, err = e.host.NewStream(ctx, e.node.ID, id)
	}
	if err != nil {
		return err
	}
	if err := s.SetWriteDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	_, err = s.Write(beginning)
	return err
}

// sockets starts connections that never complete: on TCP it sends nothing, and on QUIC a packet that cannot be
// decrypted.
func sockets(e *enemy) turn {
	const batch = 16
	return func(ctx context.Context) error {
		for range batch {
			kind, to, err := manet.DialArgs(e.node.Addrs[0])
			if err != nil {
				return err
			}
			c, err := (&net.Dialer{Timeout: patience}).DialContext(ctx, kind, to)
			if err != nil {
				return err
			}
			e.ends = append(e.ends, func() { _ = c.Close() })
			if kind[:3] == "udp" {
				if _, err := c.Write(initial()); err != nil {
					return err
				}
			}
			e.sent(1)
		}
		return nil
	}
}

// initial returns a QUIC Initial packet with a valid header and a random payload. See RFC 9000, 17.2.2.
func initial() []byte {
	const size = 1200 // the minimum that a server accepts
	b := make([]byte, size)
	rand.Read(b)
	b[0] = 0xc0 | b[0]&0x0f
	binary.BigEndian.PutUint32(b[1:], 1)
	b[5] = 8                                             // length of the destination connection ID
	b[14] = 8                                            // length of the source connection ID
	b[23] = 0                                            // no token
	binary.BigEndian.PutUint16(b[24:], 0x4000|(size-26)) // bytes that follow
	return b
}
