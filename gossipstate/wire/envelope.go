// This file verifies both signatures of a pushed message in one equation.

package wire

import (
	"bytes"
	"crypto/sha512"
	"fmt"

	"github.com/oasisprotocol/curve25519-voi/curve"
	"github.com/oasisprotocol/curve25519-voi/curve/scalar"
	"github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
)

var (
	// cofactorless is the rule of crypto/ed25519, by which gossipsub peers verify an envelope.
	cofactorless = &ed25519.Options{Verify: ed25519.VerifyOptionsStdLib}
	baseTable    = curve.NewExpandedEdwardsPoint(curve.ED25519_BASEPOINT_POINT)
	oneEighth    = scalar.New().Invert(scalar.NewFromUint64(8))
)

// KeyTable holds precomputed multiples of an owner's key. It takes 3 KiB, and is safe for concurrent use.
type KeyTable struct {
	owner     ID
	key, key8 *curve.ExpandedEdwardsPoint // the key, and 8 times the key; nil if it is no point
}

// NewKeyTable returns the table of owner, which need not be a valid key.
func NewKeyTable(owner ID) *KeyTable {
	t := &KeyTable{owner: owner}
	if key := decodePoint(owner[:]); key != nil {
		t.key = curve.NewExpandedEdwardsPoint(key)
		t.key8 = curve.NewExpandedEdwardsPoint(key.MulByCofactor(key))
	}
	return t
}

// Verify is like the function Verify, and also checks that the owner of u has signed envelope, by the rule of
// crypto/ed25519. If the table is that owner's, both signatures together cost little more than one.
func (t *KeyTable) Verify(domain Domain, u Update, envelope []byte, signature [64]byte) (Verified, error) {
	if err := checkUpdate(domain, &u); err != nil {
		return Verified{}, err
	}
	owner := u.Digest.Owner
	if owner == t.owner && t.signedBoth(envelope, signature[:], domain.SigningBytes(u.Signed.Digest), u.Signed.Signature) {
		return hashed(u), nil
	}
	if !ed25519.VerifyWithOptions(owner[:], envelope, signature[:], cofactorless) {
		return Verified{}, fmt.Errorf("%w: message of %s", ErrBadSignature, owner)
	}
	return Verify(domain, u)
}

// signedBoth returns true only if the first signature is valid without the cofactor, and the second with it. The
// library's batches cannot check the former.
//
// Let E = sB - kA - R for each signature. The equation is E1 + zE2 = 0, where z is a multiple of 8 with 133 bits from a
// hash of all inputs. Unless 8E2 = 0, at most one such z satisfies it. If 8E2 = 0, it states that E1 = 0. A factor may
// be reduced only for a point of prime order. A need not be one, so all but the lowest three bits of k1 multiply 8A.
func (t *KeyTable) signedBoth(message1, signature1, message2, signature2 []byte) bool {
	if t.key == nil || len(signature2) != ed25519.SignatureSize {
		return false
	}
	s1, err1 := scalar.NewFromCanonicalBytes(signature1[32:])
	s2, err2 := scalar.NewFromCanonicalBytes(signature2[32:])
	r2 := decodePoint(signature2[:32])
	if err1 != nil || err2 != nil || r2 == nil {
		return false
	}
	k1, k2 := hash512(signature1[:32], t.owner[:], message1), hash512(signature2[:32], t.owner[:], message2)
	factor := hash512(k1, k2, signature1, signature2)
	factor[0] &^= 7
	clear(factor[17:])
	z := reduce(factor)

	var s, k scalar.Scalar
	s.Add(s1, s.Mul(z, s2))
	k.Add(reduce(k1), k.Mul(z, reduce(k2)))
	low := lowestBits(reduce(k1))
	k.Mul(k.Sub(&k, low), oneEighth)
	var r1 curve.EdwardsPoint
	r1.ExpandedMultiscalarMulVartime(
		[]*scalar.Scalar{s.Neg(&s), low, &k}, []*curve.ExpandedEdwardsPoint{baseTable, t.key, t.key8},
		[]*scalar.Scalar{z}, []*curve.EdwardsPoint{r2},
	)
	return bytes.Equal(new(curve.CompressedEdwardsY).SetEdwardsPoint(r1.Neg(&r1))[:], signature1[:32])
}

// lowestBits returns s modulo 8.
func lowestBits(s *scalar.Scalar) *scalar.Scalar {
	var b [scalar.ScalarSize]byte
	_ = s.ToBytes(b[:]) // it fails only for another length
	return scalar.NewFromUint64(uint64(b[0] % 8))
}

// decodePoint returns the point that 32 bytes encode, or nil.
func decodePoint(b []byte) *curve.EdwardsPoint {
	p, err := new(curve.EdwardsPoint).SetCompressedY((*curve.CompressedEdwardsY)(b))
	if err != nil {
		return nil
	}
	return p
}

func hash512(parts ...[]byte) []byte {
	h := sha512.New()
	for _, part := range parts {
		h.Write(part)
	}
	return h.Sum(nil)
}

// reduce returns a result of hash512 modulo the order of the group.
func reduce(hash []byte) *scalar.Scalar {
	s, _ := scalar.NewFromBytesModOrderWide(hash) // it fails only for another length
	return s
}
