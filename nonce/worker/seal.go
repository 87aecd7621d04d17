package worker

// This file encrypts the standard error of failed runs, which often quotes a worker's passwords. A worker and a submitter
// derive one key from their identities, so both can read it, and other nodes only store it.

import (
	"crypto/sha512"
	"math/big"
	"slices"

	"golang.org/x/crypto/curve25519"
	"golang.org/x/crypto/nacl/box"

	"github.com/p2pnode/p2pnode/gossipstate/fresh"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// sealNonce is the size of the random number with which a sealed text begins.
const sealNonce = 24

// sharedKey returns the key of NaCl's box between this node and peer. It is nil if the key of peer has a low order, so
// that anyone could compute the result.
func (c *Config) sharedKey(peer nonce.ID) *[32]byte {
	var shared [32]byte
	expanded := sha512.Sum512(c.Key.Seed()) // as in RFC 8032, section 5.1.5
	private, public := (*[32]byte)(expanded[:32]), montgomery(peer)
	if _, err := curve25519.X25519(private[:], public[:]); err != nil { // Precompute would panic
		return nil
	}
	box.Precompute(&shared, public, private)
	return &shared
}

// montgomery converts an Ed25519 public key to X25519: u = (1+y)/(1-y), as in RFC 7748, section 4.1.
func montgomery(id nonce.ID) *[32]byte {
	id[31] &= 0x7f // the sign of x
	slices.Reverse(id[:])
	one, y := big.NewInt(1), new(big.Int).SetBytes(id[:])
	prime := new(big.Int).Sub(new(big.Int).Lsh(one, 255), big.NewInt(19))
	u := new(big.Int).Sub(one, y)
	u.ModInverse(u, prime) // leaves 0 as it is
	u.Mul(u, y.Add(y, one)).Mod(u, prime)
	var key [32]byte
	slices.Reverse(u.FillBytes(key[:]))
	return &key
}

// seal returns f with its standard error in the form that is published.
func (c *Config) seal(f nonce.Failure, submitter nonce.ID) nonce.Failure {
	text := f.Stderr
	if f.Stderr = ""; text == "" || c.Key == nil {
		return f
	}
	key := c.sharedKey(submitter)
	if key == nil {
		return f
	}
	seed := fresh.Bytes()
	random := [sealNonce]byte(seed[:])
	f.Sealed = string(box.SealAfterPrecomputation(random[:], []byte(board.StderrTail(text)), &random, key))
	return f
}

// opener returns a function that decrypts what a worker has sealed for submitter. Its result is "" on all other nodes.
func (c *Config) opener(submitter nonce.ID) func(sealed string, worker nonce.ID) string {
	keys := map[nonce.ID]*[32]byte{}
	return func(sealed string, worker nonce.ID) string {
		peer := worker
		switch {
		case len(sealed) < sealNonce, c.Key == nil:
			return ""
		case c.Self == worker:
			peer = submitter
		case c.Self != submitter:
			return ""
		}
		if _, known := keys[peer]; !known {
			keys[peer] = c.sharedKey(peer)
		}
		if keys[peer] == nil {
			return ""
		}
		b := []byte(sealed)
		text, _ := box.OpenAfterPrecomputation(nil, b[sealNonce:], (*[sealNonce]byte)(b), keys[peer])
		return board.StderrTail(string(text))
	}
}
