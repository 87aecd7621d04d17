// This file holds the reader that splits large incoming pubsub RPCs.

package p2phost

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// MaxRPC is the size limit of a pubsub RPC, in bytes: one rumor, and 4 KiB for what pubsub adds to it. Pubsub applies one limit in both
// directions, and older nodes reset a stream that exceeds this one, so it cannot be raised. PubsubHost splits larger RPCs on arrival.
const MaxRPC = wire.MaxRumor + 4<<10

// controlField is the number of the field of an RPC that holds gossipsub's control messages.
const controlField = 3

var errMalformedRPC = errors.New("malformed pubsub RPC")

// SetStreamHandler implements host.Host. The handler reads RPCs through an rpcSplitter.
func (h PubsubHost) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, func(s network.Stream) { handler(&splitStream{s, newRPCSplitter(s, MaxRPC)}) })
}

type splitStream struct {
	network.Stream
	rpcs *rpcSplitter
}

func (s *splitStream) Read(b []byte) (int, error) { return s.rpcs.Read(b) }

// rpcSplitter reads length-prefixed RPCs, and turns each field of one that exceeds the limit into an RPC of its own. A field is a
// subscription, a message, or all control messages. Other implementations put any number of them into one RPC, such as all the messages
// that answer an IWANT. The splitter holds no field in memory.
//
// Control messages that exceed the limit by themselves are skipped. A message that does is left for pubsub to reject.
type rpcSplitter struct {
	in     *bufio.Reader
	limit  uint64
	header []byte // to be returned first
	body   uint64 // bytes to be copied from in after header
	rest   uint64 // bytes of the RPC that is being split, after body
}

func newRPCSplitter(r io.Reader, limit int) *rpcSplitter {
	const buffer = 64 // bytes; only for the varints, since larger reads bypass it
	return &rpcSplitter{in: bufio.NewReaderSize(r, buffer), limit: uint64(limit)}
}

func (s *rpcSplitter) Read(b []byte) (int, error) {
	for len(s.header) == 0 && s.body == 0 {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	if len(s.header) > 0 {
		n := copy(b, s.header)
		s.header = s.header[n:]
		return n, nil
	}
	n, err := s.in.Read(b[:min(uint64(len(b)), s.body)])
	s.body -= uint64(n)
	return n, err
}

// next reads the header of the next RPC, or of the next field of the RPC that is being split.
func (s *rpcSplitter) next() error {
	if s.rest > 0 {
		return s.nextField()
	}
	size, err := binary.ReadUvarint(s.in)
	switch {
	case err != nil:
		return err
	case size > s.limit:
		s.rest = size
	default:
		s.header, s.body = binary.AppendUvarint(nil, size), size
	}
	return nil
}

func (s *rpcSplitter) nextField() error {
	tag, err := binary.ReadUvarint(s.in)
	if err != nil {
		return err
	}
	size, err := binary.ReadUvarint(s.in)
	if err != nil {
		return err
	}
	field := binary.AppendUvarint(binary.AppendUvarint(nil, tag), size)
	number, kind := protowire.DecodeTag(tag)
	total := uint64(len(field)) + size
	const maxField = 1 << 30 // keeps the sizes from overflowing
	if kind != protowire.BytesType || size > maxField || total > s.rest {
		return errMalformedRPC
	}
	s.rest -= total
	if number == controlField && total > s.limit {
		_, err = s.in.Discard(int(size))
		return err
	}
	s.header, s.body = append(binary.AppendUvarint(nil, total), field...), size
	return nil
}
