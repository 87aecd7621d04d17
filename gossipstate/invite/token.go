// Package invite joins a private network with the token that 'p2pnode access invite' prints. A follower calls Parse, creates its
// replica.Gate from the token's authorities, and calls Token.Redeem. A node takes the token in its configuration instead. The package also
// reads and writes the Link to a topic, which package subscriber opens. Section 20 of PROTOCOL.md has the formats.
package invite

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/fresh"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The reasons why a token does not admit a peer. Trying again does not help.
var (
	ErrMalformed = errors.New("the invite is mistyped or incomplete")
	ErrExpired   = errors.New("the invite has expired")
	ErrSpent     = errors.New("the invite has no uses left")
	ErrRevoked   = errors.New("the invite, or the membership that it gave this peer, was revoked")
)

const tokenPrefix = "p2pinv1_"

// Token is an invite as its bearer has it. Printing one does not reveal its secret; only Encode does.
type Token struct {
	Network     string
	Authorities []peer.ID
	Peers       []peer.AddrInfo // members to ask; one without an ID is identified first
	Expires     time.Time       // in whole seconds; the authority's record decides
	Name        string          // that the joiner gets, or ""; the authority's record decides
	Relays      []peer.AddrInfo // at which a joining node keeps reservations; they need not be members

	key ed25519.PrivateKey
}

// New returns a token with a new key. It admits no peer until an authority lists that key.
func New() Token {
	seed := fresh.Bytes()
	return Token{key: ed25519.NewKeyFromSeed(seed[:])}
}

// Key returns the public key, under which the access list holds the invite.
func (t Token) Key() wire.ID { return wire.ID(t.key.Public().(ed25519.PublicKey)) }

// ID returns the name under which commands list the invite with the given key.
func ID(key wire.ID) string { return hex.EncodeToString(key[:6]) }

// String describes the token without its secret.
func (t Token) String() string { return "invite to network " + t.Network }

// GoString is like String.
func (t Token) GoString() string { return t.String() }

// Encode returns the text that Parse reads. It is a secret.
func (t Token) Encode() string {
	var b body
	b.add(fieldSeed, t.key.Seed())
	b.add(fieldNetwork, []byte(t.Network))
	b.add(fieldExpires, protowire.AppendFixed64(nil, uint64(t.Expires.Unix())))
	b.addMembers(t.Authorities, t.Peers)
	if t.Name != "" {
		b.add(fieldName, []byte(t.Name))
	}
	b.addPeers(fieldRelay, fieldRelayAddr, t.Relays)
	return b.encode(tokenPrefix)
}

// Parse reads a token, which may be wrapped, quoted or surrounded by other text. Errors wrap ErrMalformed and never quote the text.
func Parse(text string) (Token, error) {
	f, err := decode(text, tokenPrefix)
	if err != nil {
		return Token{}, fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	if f.key == nil || len(f.Authorities) == 0 || wire.CheckName("network", f.Network) != nil {
		return Token{}, ErrMalformed
	}
	return f.Token, nil
}
