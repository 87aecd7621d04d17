package discovery

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	ma "github.com/multiformats/go-multiaddr"
)

const (
	// maxFrame is the maximum size of a DHT message in bytes. The largest valid one lists sampleSize records and
	// bucketSize peers.
	maxFrame = 16 << 10
	// maxPeerAddrs bounds the bytes of addresses listed per peer: 8 relayed addresses, or 50 IPv4 addresses.
	maxPeerAddrs = 600
)

var errFrame = errors.New("DHT message is too long")

// fitting drops the addresses of a peer that do not fit in a DHT response.
func fitting(addrs []ma.Multiaddr) []ma.Multiaddr {
	free := maxPeerAddrs
	return ma.FilterAddrs(addrs, func(a ma.Multiaddr) bool {
		size := len(a.Bytes()) + 3 // including the protobuf tag and length
		if size > free {
			return false
		}
		free -= size
		return true
	})
}

// frameHost gives the DHT streams that are reset when a message is too long. The DHT allocates the announced length, up
// to 4 MiB, before any data has arrived, and then waits for a minute, so a few hundred streams could exhaust memory.
// That limit is a constant in go-libp2p.
type frameHost struct {
	host.Host
	refused *atomic.Uint64 // counts oversized messages
}

func (h frameHost) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, func(s network.Stream) { handler(&frameStream{Stream: s, refused: h.refused}) })
}

func (h frameHost) NewStream(ctx context.Context, p peer.ID, ids ...protocol.ID) (network.Stream, error) {
	s, err := h.Host.NewStream(ctx, p, ids...)
	if err != nil {
		return nil, err
	}
	return &frameStream{Stream: s, refused: h.refused}, nil
}

// frameStream rejects oversized messages on a stream of varint-prefixed messages. Its reader must read each length
// prefix without reading ahead, as the DHT's reader does.
type frameStream struct {
	network.Stream
	refused *atomic.Uint64
	left    int // unread bytes of the current message
	length  int // partly decoded length of the next message
	shift   int
}

func (s *frameStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if !s.follow(p[:n]) {
		s.refused.Add(1)
		_ = s.Reset()
		return 0, errFrame
	}
	return n, err
}

// follow tracks the message boundaries, and reports whether all messages are within the limit.
func (s *frameStream) follow(b []byte) bool {
	for len(b) > 0 {
		if skip := min(s.left, len(b)); skip > 0 {
			s.left -= skip
			b = b[skip:]
			continue
		}
		s.length |= int(b[0]&0x7f) << s.shift
		s.shift += 7
		if s.length > maxFrame || s.shift > 21 {
			return false
		}
		if b[0] < 0x80 {
			s.left, s.length, s.shift = s.length, 0, 0
		}
		b = b[1:]
	}
	return true
}
