package wire

import (
	"fmt"
	"strings"

	"github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
)

// Members is the reserved topic that every node joins.
const Members = "members"

const domainLabel = "p2pnode/digest/1"

// Domain is the context to which a signature is bound. A signed digest does not verify on another network or topic.
type Domain struct {
	Network string
	Topic   string

	// Large accepts owners with up to MaxLargeEntries and MaxLargeBytes, instead of MaxEntries and MaxBytes. It is not part of the
	// signature. A program that reads a network must set it.
	Large bool
}

// Validate returns an error if the network or topic name is invalid.
func (d Domain) Validate() error {
	if err := CheckName("network", d.Network); err != nil {
		return err
	}
	return CheckName("topic", d.Topic)
}

// CheckName returns an error unless name consists of 1 to 32 characters of a-z, 0-9 and '-'. what, such as "network" or "topic", is used
// in the error message.
func CheckName(what, name string) error {
	if name == "" || len(name) > MaxName {
		return fmt.Errorf("%s name %.40q: must have 1 to %d characters", what, name, MaxName)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return !nameRune(r) }); i >= 0 {
		return fmt.Errorf("%s name %q: only a-z, 0-9 and '-' are allowed", what, name)
	}
	return nil
}

func nameRune(r rune) bool { return r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-' }

// SigningBytes returns the bytes that the owner signs: the label, the length-prefixed names and the encoded digest.
func (d Domain) SigningBytes(digest []byte) []byte {
	b := make([]byte, 0, len(domainLabel)+2+len(d.Network)+len(d.Topic)+len(digest))
	b = append(b, domainLabel...)
	b = append(b, byte(len(d.Network)))
	b = append(b, d.Network...)
	b = append(b, byte(len(d.Topic)))
	b = append(b, d.Topic...)
	return append(b, digest...)
}

// Signer returns the 64-byte Ed25519 signature of message under the owner's key. It must be deterministic.
type Signer func(message []byte) []byte

// Sign encodes d and signs it for domain. The signer's key must be that of d.Owner.
func Sign(domain Domain, d *Digest, sign Signer) SignedDigest {
	encoded := MarshalDigest(d)
	return SignedDigest{Digest: encoded, Signature: sign(domain.SigningBytes(encoded))}
}

// zip215 selects the cofactored verification of ZIP 215. Single and batch verification then accept the same signatures,
// so a crafted one cannot be valid on only some nodes.
var zip215 = &ed25519.Options{Verify: ed25519.VerifyOptionsZIP_215}

// Verified is an update whose digest is signed by its owner for the domain, and whose structure and sizes are within the limits. Whether
// its entries match the digest is known only after the root has been recomputed over the owner's whole state. The zero value is not
// usable; only Verify, VerifyBatch and KeyTable.Verify create a Verified.
type Verified struct {
	update Update
	hashes []EntryHash
}

// EntryHash holds an entry's position in the Merkle tree and its leaf hash.
type EntryHash struct{ Key, Leaf [32]byte }

// Update returns the verified update. Its slices are shared and must not be modified.
func (v *Verified) Update() *Update { return &v.update }

// Hashes returns the Merkle hashes of the update's entries, in the same order. Verify computes them, so that the goroutine that owns the
// state does not have to.
func (v *Verified) Hashes() []EntryHash { return v.hashes }

// Verify checks the shape, the limits and the signature of u for domain. Errors wrap ErrMalformed, ErrTooLarge or
// ErrBadSignature.
func Verify(domain Domain, u Update) (Verified, error) {
	if err := checkUpdate(domain, &u); err != nil {
		return Verified{}, err
	}
	if err := VerifyDigest(domain, &u.Digest, u.Signed); err != nil {
		return Verified{}, err
	}
	return hashed(u), nil
}

// hashed returns u, which must have been verified, as a Verified with the hashes of its entries.
func hashed(u Update) Verified {
	return Verified{update: u, hashes: new(Hasher).Entries(u.Entries)}
}

// VerifyDigest checks the fields of d, which must be the decoded form of signed.Digest, and the signature. It returns the same errors as
// Verify.
func VerifyDigest(domain Domain, d *Digest, signed SignedDigest) error {
	if err := checkDigest(domain, d); err != nil {
		return err
	}
	return verifySignature(domain, d, signed)
}
