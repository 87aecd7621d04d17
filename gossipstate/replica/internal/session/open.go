// This file opens a stream without waiting for a round trip.

package session

import (
	"context"
	"io"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"
)

// OpenLazily opens a stream on c that can be written to at once. If the peer refuses the protocol, the first read fails.
// Host.NewStream does the same, but chooses the connection itself.
func OpenLazily(ctx context.Context, c network.Conn, id protocol.ID) (network.Stream, error) {
	stream, err := c.NewStream(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.SetProtocol(id); err != nil {
		stream.Reset()
		return nil, err
	}
	return lazyStream{stream, multistream.NewMSSelect(stream, id)}, nil
}

type lazyStream struct {
	network.Stream
	negotiated io.ReadWriter
}

func (s lazyStream) Read(b []byte) (int, error)  { return s.negotiated.Read(b) }
func (s lazyStream) Write(b []byte) (int, error) { return s.negotiated.Write(b) }
