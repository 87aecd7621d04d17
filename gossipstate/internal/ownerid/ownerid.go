// Package ownerid converts between libp2p peer IDs and the IDs of owners.
package ownerid

import (
	"fmt"
	"strings"

	"github.com/libp2p/go-libp2p/core/crypto/pb"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// ownerPrefix precedes the key in an owner's peer ID: the header of an identity multihash of 36 bytes, and the protobuf header of an
// Ed25519 public key.
const ownerPrefix = "\x00\x24\x08\x01\x12\x20"

// Of returns the owner ID, which is the public key embedded in p. Only Ed25519 identities can own state.
func Of(p peer.ID) (gossipstate.ID, error) {
	// Every pubsub message needs several calls, so the usual encoding is read without a protobuf decoder.
	if key, ok := strings.CutPrefix(string(p), ownerPrefix); ok && len(key) == len(gossipstate.ID{}) {
		if id := gossipstate.ID([]byte(key)); !id.Weak() {
			return id, nil
		}
	}
	key, err := p.ExtractPublicKey()
	if err != nil {
		return gossipstate.ID{}, fmt.Errorf("peer %s: its ID does not contain an Ed25519 key: %w", p, err)
	}
	if key.Type() != pb.KeyType_Ed25519 {
		return gossipstate.ID{}, fmt.Errorf("peer %s: %s key, but only Ed25519 identities can own state", p, key.Type())
	}
	raw, err := key.Raw()
	if err != nil {
		return gossipstate.ID{}, fmt.Errorf("peer %s: %w", p, err)
	}
	id := gossipstate.ID(raw)
	if id.Weak() {
		return gossipstate.ID{}, fmt.Errorf("peer %s: its key is a point of small order, for which anyone can forge signatures", p)
	}
	return id, nil
}

// Peer returns the libp2p peer ID of owner.
func Peer(owner gossipstate.ID) peer.ID {
	return peer.ID(ownerPrefix + string(owner[:]))
}
