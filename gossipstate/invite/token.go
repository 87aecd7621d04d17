// Package invite joins a private network with the token that 'p2pnode access invite' prints. A follower calls Parse, creates its
// replica.Gate from the token's authorities, and calls Token.Redeem. A node takes the token in its configuration instead. Section 20 of
// PROTOCOL.md has the formats.
package invite

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The reasons why a token does not admit a peer. Trying again does not help.
var (
	ErrMalformed = errors.New("the invite is mistyped or incomplete")
	ErrExpired   = errors.New("the invite has expired")
	ErrSpent     = errors.New("the invite has no uses left")
	ErrRevoked   = errors.New("the invite, or the membership that it gave this peer, was revoked")
)

const (
	prefix      = "p2pinv1_"
	checksumLen = 4
	maxText     = 16 << 10
)

// The protobuf fields of a token. A fieldAddr belongs to the fieldPeer before it, and a fieldRelayAddr to the fieldRelay.
const (
	fieldSeed protowire.Number = iota + 1
	fieldNetwork
	fieldExpires
	fieldAuthority
	fieldPeer
	fieldAddr
	fieldName
	fieldRelay
	fieldRelayAddr
)

// Token is an invite as its holder has it. Printing one does not reveal its secret; only Encode does.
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
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed)
	return Token{key: ed25519.NewKeyFromSeed(seed)}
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
	var b []byte
	add := func(field protowire.Number, value []byte) {
		b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
	}
	add(fieldSeed, t.key.Seed())
	add(fieldNetwork, []byte(t.Network))
	add(fieldExpires, protowire.AppendFixed64(nil, uint64(t.Expires.Unix())))
	for _, id := range t.Authorities {
		add(fieldAuthority, []byte(id))
	}
	for _, p := range t.Peers {
		add(fieldPeer, []byte(p.ID))
		for _, addr := range p.Addrs {
			add(fieldAddr, addr.Bytes())
		}
	}
	if t.Name != "" {
		add(fieldName, []byte(t.Name))
	}
	for _, relay := range t.Relays {
		add(fieldRelay, []byte(relay.ID))
		for _, addr := range relay.Addrs {
			add(fieldRelayAddr, addr.Bytes())
		}
	}
	return prefix + base64.RawURLEncoding.EncodeToString(append(b, checksum(b)...))
}

func checksum(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:checksumLen]
}

// Parse reads a token, ignoring white space and surrounding quotes. Errors wrap ErrMalformed and never quote the text.
func Parse(text string) (Token, error) {
	text, ok := strings.CutPrefix(strings.Trim(strings.Join(strings.Fields(text), ""), `"'`), prefix)
	if !ok || len(text) > maxText {
		return Token{}, fmt.Errorf("%w: a token begins with %s and has at most %d characters", ErrMalformed, prefix, maxText)
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	end := len(b) - checksumLen
	if err != nil || end < 0 || !bytes.Equal(b[end:], checksum(b[:end])) {
		return Token{}, fmt.Errorf("%w: its checksum does not match", ErrMalformed)
	}
	var t Token
	for b = b[:end]; len(b) > 0; {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || kind != protowire.BytesType {
			return Token{}, ErrMalformed
		}
		value, m := protowire.ConsumeBytes(b[n:])
		if m < 0 || t.setField(field, value) != nil {
			return Token{}, ErrMalformed
		}
		b = b[n+m:]
	}
	if t.key == nil || len(t.Authorities) == 0 || wire.CheckName("network", t.Network) != nil {
		return Token{}, ErrMalformed
	}
	return t, nil
}

// setField ignores the fields and transports of later versions.
func (t *Token) setField(field protowire.Number, value []byte) (err error) {
	var id peer.ID
	switch field {
	case fieldSeed:
		if len(value) != ed25519.SeedSize {
			return ErrMalformed
		}
		t.key = ed25519.NewKeyFromSeed(value)
	case fieldNetwork:
		t.Network = string(value)
	case fieldName:
		t.Name = string(value)
	case fieldExpires:
		seconds, n := protowire.ConsumeFixed64(value)
		t.Expires, err = time.Unix(int64(seconds), 0), protowire.ParseError(n)
	case fieldAuthority:
		id, err = peer.IDFromBytes(value)
		t.Authorities = append(t.Authorities, id)
	case fieldPeer:
		if len(value) > 0 {
			id, err = peer.IDFromBytes(value)
		}
		t.Peers = append(t.Peers, peer.AddrInfo{ID: id})
	case fieldAddr:
		addToLast(t.Peers, value)
	case fieldRelay:
		id, err = peer.IDFromBytes(value)
		t.Relays = append(t.Relays, peer.AddrInfo{ID: id})
	case fieldRelayAddr:
		addToLast(t.Relays, value)
	}
	return err
}

// addToLast adds a binary multiaddr to the last of the peers.
func addToLast(peers []peer.AddrInfo, value []byte) {
	if addr, unknown := multiaddr.NewMultiaddrBytes(value); unknown == nil && len(peers) > 0 {
		last := &peers[len(peers)-1]
		last.Addrs = append(last.Addrs, addr)
	}
}
