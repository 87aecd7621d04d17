package wire_test

import (
	"crypto/ed25519"
	"crypto/sha256"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// signer is a test identity. It signs with the standard library, which is independent of the verifier under test.
type signer struct {
	seed []byte
	id   wire.ID
	key  ed25519.PrivateKey
}

func newSigner(seed []byte) signer {
	key := ed25519.NewKeyFromSeed(seed)
	return signer{seed: seed, id: wire.ID(key.Public().(ed25519.PublicKey)), key: key}
}

func (s signer) sign(m []byte) []byte { return ed25519.Sign(s.key, m) }

// namedSigner returns the identity whose seed is the SHA-256 of name.
func namedSigner(name string) signer {
	seed := sha256.Sum256([]byte(name))
	return newSigner(seed[:])
}

var (
	alice = namedSigner("alice")
	bob   = namedSigner("bob")

	mainDomain    = wire.Domain{Network: "p2pnode-test", Topic: "main"}
	membersDomain = wire.Domain{Network: "p2pnode-test", Topic: wire.Members}
)

// commit returns a signed update of s from previous to d.Version. The digest's root, count and size are computed from
// state, which is all of s's entries after the update.
func (s signer) commit(domain wire.Domain, d wire.Digest, previous wire.Version, entries, state []wire.Entry) wire.Update {
	d.Owner = s.id
	d.Root, d.Entries, d.Bytes = slowRoot(state), uint32(len(state)), slowBytes(state)
	return s.seal(domain, wire.Update{Digest: d, Previous: previous, Entries: entries})
}

// seal signs u.Digest without changing it.
func (s signer) seal(domain wire.Domain, u wire.Update) wire.Update {
	u.Signed = s.signDigest(domain, slowDigest(&u.Digest))
	return u
}

func (s signer) signDigest(domain wire.Domain, digest []byte) wire.SignedDigest {
	return wire.SignedDigest{Digest: digest, Signature: s.sign(slowSigningBytes(domain.Network, domain.Topic, digest))}
}
