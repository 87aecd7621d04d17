// Package fresh makes random values that a reverted machine does not repeat.
//
// A snapshot of a machine's memory includes the random generators of the process and of the kernel. Unless the hypervisor tells the
// kernel of a revert, they give the same values again. These functions therefore also hash the time in nanoseconds, which
// need not be right.
//
// Not a supported API: it may change in any release.
package fresh

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// Bytes returns 32 bytes that are fit for a secret key.
func Bytes() [32]byte {
	var random [32]byte
	rand.Read(random[:])
	return sha256.Sum256(binary.BigEndian.AppendUint64(random[:], uint64(time.Now().UnixNano())))
}

// Uint64 returns a number for an ID or a nonce.
func Uint64() uint64 {
	b := Bytes()
	return binary.BigEndian.Uint64(b[:])
}
