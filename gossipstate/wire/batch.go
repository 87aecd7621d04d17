package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
)

// batchFrom is the smallest number of distinct signatures that are verified as a batch. Fewer are faster to verify one by one. Measured:
// BenchmarkVerifyBatch.
const batchFrom = 4

// VerifyBatch verifies updates of any owners for one domain, and returns what Verify would return for each, in order. verified[i] is
// valid if errs[i] is nil.
//
// Batch verification takes about half the time. If one signature is bad, however, each is then verified separately, which makes the
// total 1.5 times that of Verify. A caller that cannot penalize the sender of a bad signature should therefore not batch updates from
// different peers. The parts of one update share a signature, which is verified once.
func VerifyBatch(domain Domain, updates []Update) (verified []Verified, errs []error) {
	verified, errs = make([]Verified, len(updates)), make([]error, len(updates))
	digests, signed := make([]*Digest, 0, len(updates)), make([]SignedDigest, 0, len(updates))
	at := make([]int, 0, len(updates)) // the index in updates of each digest
	for i := range updates {
		if errs[i] = checkUpdate(domain, &updates[i]); errs[i] == nil {
			digests, signed, at = append(digests, &updates[i].Digest), append(signed, updates[i].Signed), append(at, i)
		}
	}
	for j, err := range verifySignatures(domain, digests, signed) {
		if i := at[j]; err != nil {
			errs[i] = err
		} else {
			verified[i] = hashed(updates[i])
		}
	}
	return verified, errs
}

// verifySignatures checks signed[i] under the owner of digests[i].
func verifySignatures(domain Domain, digests []*Digest, signed []SignedDigest) []error {
	errs := make([]error, len(digests))
	same := make([]int, len(digests)) // for each digest, the index of the identical one that is checked in its place
	var different []int
	for i := range digests {
		same[i] = i
		if n := len(different); n > 0 && repeats(digests, signed, different[n-1], i) {
			same[i] = different[n-1]
			continue
		}
		different = append(different, i)
	}
	var open []int // the indexes to check one by one
	if len(different) < batchFrom {
		open = different
	} else if valid := verifyTogether(domain, digests, signed, different); valid != nil {
		for j, i := range different {
			if !valid[j] {
				open = append(open, i) // yields the error, and leaves rejection to a single code path
			}
		}
	}
	for _, i := range open {
		errs[i] = verifySignature(domain, digests[i], signed[i])
	}
	for i := range same {
		errs[i] = errs[same[i]]
	}
	return errs
}

// repeats reports whether digest b has exactly the same bytes as digest a.
func repeats(digests []*Digest, signed []SignedDigest, a, b int) bool {
	return digests[a].Owner == digests[b].Owner && bytes.Equal(signed[a].Digest, signed[b].Digest) &&
		bytes.Equal(signed[a].Signature, signed[b].Signature)
}

// verifyTogether checks the signatures at the given indexes as one batch. The batch's random coefficients must be
// unpredictable until all signatures are fixed. They are derived from a hash of the whole input, so the result is
// deterministic and needs no source of randomness.
func verifyTogether(domain Domain, digests []*Digest, signed []SignedDigest, places []int) []bool {
	// Precomputed key tables gain nothing below 95 signatures, and larger batches build them for the first 94 keys
	// without using them. BenchmarkVerifyBatch at 128 signatures: 17.9 µs each with tables, and 16.0 µs without.
	batch := ed25519.NewBatchVerifierWithCapacity(len(places)).ForceNoPublicKeyExpansion()
	transcript := sha256.New()
	var length [16]byte
	for _, i := range places {
		message, signature := domain.SigningBytes(signed[i].Digest), signed[i].Signature
		batch.AddWithOptions(digests[i].Owner[:], message, signature, zip215)
		binary.BigEndian.PutUint64(length[:], uint64(len(message)))
		binary.BigEndian.PutUint64(length[8:], uint64(len(signature)))
		for _, b := range [][]byte{length[:], digests[i].Owner[:], message, signature} {
			transcript.Write(b)
		}
	}
	_, valid := batch.Verify(bytes.NewReader(transcript.Sum(nil)))
	return valid
}

// verifySignature checks one signature. Errors wrap ErrMalformed or ErrBadSignature.
func verifySignature(domain Domain, d *Digest, signed SignedDigest) error {
	if len(signed.Signature) != ed25519.SignatureSize {
		return fmt.Errorf("%w: signature of %d bytes", ErrMalformed, len(signed.Signature))
	}
	if !ed25519.VerifyWithOptions(d.Owner[:], domain.SigningBytes(signed.Digest), signed.Signature, zip215) {
		return fmt.Errorf("%w: digest of %s on %s/%s", ErrBadSignature, d.Owner, domain.Network, domain.Topic)
	}
	return nil
}
