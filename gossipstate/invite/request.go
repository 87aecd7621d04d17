package invite

// This file holds the messages of the join stream.

import (
	"crypto/ed25519"
	"encoding/binary"
	"io"

	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Protocol returns the protocol ID of a network's join stream.
func Protocol(network string) protocol.ID { return protocol.ID("/p2pnode/" + network + "/join/1.0.0") }

// Request asks that Joiner be admitted by the invite with Key. It is of no use to any other peer. Its encoding is that of
// encoding/binary.
type Request struct {
	Key, Joiner wire.ID
	Signature   [ed25519.SignatureSize]byte
}

// Answer is the response to a Request.
type Answer byte

// The answers. A joiner treats any other like Away.
const (
	Away     Answer = iota // the authority cannot be reached
	Admitted               // the joiner is a member
	Unknown                // the member does not hold the invite, or not yet
	Expired
	Spent
	Revoked
	Failed // the authority cannot write the grant
)

func signedText(network string, joiner wire.ID) []byte {
	return append([]byte("p2pnode/invite/1\x00"+network+"\x00"), joiner[:]...)
}

func (t Token) request(joiner wire.ID) Request {
	return Request{t.Key(), joiner, [ed25519.SignatureSize]byte(ed25519.Sign(t.key, signedText(t.Network, joiner)))}
}

// Valid reports whether the bearer of the invite's key has signed r for network.
func (r Request) Valid(network string) bool {
	return !r.Joiner.Weak() && ed25519.Verify(r.Key[:], signedText(network, r.Joiner), r.Signature[:])
}

// Send writes r to a join stream and reads the answer.
func (r Request) Send(stream io.ReadWriter) (a Answer, err error) {
	if err = binary.Write(stream, binary.BigEndian, r); err == nil {
		err = binary.Read(stream, binary.BigEndian, &a)
	}
	return a, err
}
