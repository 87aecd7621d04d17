package wire

import (
	"crypto/ed25519"
	"math/big"
	"slices"
	"testing"

	"github.com/oasisprotocol/curve25519-voi/curve"
	"github.com/oasisprotocol/curve25519-voi/curve/scalar"
	"github.com/stretchr/testify/require"
)

var envelopeDomain = Domain{Network: "test", Topic: "main"}

// enveloped is an update and its envelope.
type enveloped struct {
	update    Update
	envelope  []byte
	signature [64]byte
}

// newEnveloped signs an update. Its arguments select the points of small order that are added to the key and to the R of
// each signature; 0 adds nothing.
func newEnveloped(inKey, inEnvelope, inDigest int) enveloped {
	point := func(s *scalar.Scalar, torsion int) []byte {
		p := new(curve.EdwardsPoint).MulBasepoint(curve.ED25519_BASEPOINT_TABLE, s)
		return new(curve.CompressedEdwardsY).SetEdwardsPoint(p.Add(p, curve.EIGHT_TORSION[torsion]))[:]
	}
	secret := reduce(hash512([]byte("key")))
	key := point(secret, inKey)
	signer := func(torsion int) Signer {
		return func(message []byte) []byte {
			nonce := reduce(hash512(message))
			r := point(nonce, torsion)
			k := reduce(hash512(r, key, message))
			s, _ := k.Add(nonce, k.Mul(k, secret)).MarshalBinary()
			return slices.Concat(r, s)
		}
	}
	u := Update{Digest: Digest{Owner: ID(key), Generation: 1, Version: 1}, Previous: 1}
	u.Signed = Sign(envelopeDomain, &u.Digest, signer(inDigest))
	envelope := MarshalUpdate(&u)
	return enveloped{u, envelope, [64]byte(signer(inEnvelope)(envelope))}
}

func (e enveloped) verify(table *KeyTable) error {
	_, err := table.Verify(envelopeDomain, e.update, e.envelope, e.signature)
	return err
}

func TestCombinedSignatureCheckMatchesSeparateOnesOnSmallOrderPoints(t *testing.T) {
	for i := range 8 * 8 * 8 {
		e := newEnveloped(i/64, i/8%8, i%8)
		_, err := Verify(envelopeDomain, e.update)
		require.NoError(t, err)
		owner, signed := e.update.Digest.Owner, e.update.Signed
		table, valid := NewKeyTable(owner), ed25519.Verify(owner[:], e.envelope, e.signature[:])
		require.Equal(t, valid, e.verify(table) == nil, "case %03o", i)
		together := table.signedBoth(e.envelope, e.signature[:], envelopeDomain.SigningBytes(signed.Digest), signed.Signature)
		require.Equal(t, valid, together, "case %03o", i)
	}
}

func TestCombinedSignatureCheckCoversEveryByte(t *testing.T) {
	e := newEnveloped(0, 0, 0)
	table := NewKeyTable(e.update.Digest.Owner)
	for _, b := range [][]byte{e.envelope, e.signature[:], e.update.Signed.Digest, e.update.Signed.Signature} {
		for i := range b {
			b[i] ^= 1
			require.ErrorIs(t, e.verify(table), ErrBadSignature)
			b[i] ^= 1
		}
	}
	require.NoError(t, e.verify(table))
	require.NoError(t, e.verify(NewKeyTable(ID{2})), "the table of another owner is not used")
}

func TestCombinedSignatureCheckRejectsAlteredScalars(t *testing.T) {
	add := func(signature []byte, n *big.Int) {
		s := signature[32:]
		slices.Reverse(s)
		new(big.Int).Add(new(big.Int).SetBytes(s), n).FillBytes(s)
		slices.Reverse(s)
	}
	order, _ := new(big.Int).SetString("1000000000000000000000000000000014def9dea2f79cd65812631a5cf5d3ed", 16)
	for name, added := range map[string][2]*big.Int{
		"errors that cancel":   {big.NewInt(1), big.NewInt(-1)},
		"envelope not reduced": {order, new(big.Int)},
		"digest not reduced":   {new(big.Int), order},
	} {
		e := newEnveloped(0, 0, 0)
		add(e.signature[:], added[0])
		add(e.update.Signed.Signature, added[1])
		require.ErrorIs(t, e.verify(NewKeyTable(e.update.Digest.Owner)), ErrBadSignature, name)
	}
}

func BenchmarkVerifyEnvelope(b *testing.B) {
	e := newEnveloped(0, 0, 0)
	run := func(name string, verify func() error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := verify(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	table := NewKeyTable(e.update.Digest.Owner)
	run("digest alone", func() error { return VerifyDigest(envelopeDomain, &e.update.Digest, e.update.Signed) })
	run("together", func() error { return e.verify(table) })
	run("new table", func() error { return e.verify(NewKeyTable(e.update.Digest.Owner)) })
	run("separately", func() error { return e.verify(&KeyTable{}) })
}
