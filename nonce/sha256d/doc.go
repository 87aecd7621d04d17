// Package sha256d implements Bitcoin's proof of work as a kind of job: find a nonce for which the double SHA-256 hash of a block header
// is at or below a target. The package is pure.
//
// A header has 80 bytes; a job's payload is the first 76:
//
//	offset  bytes
//	0       4     version, little-endian
//	4       32    hash of the previous block, as the hash function returns it
//	36      32    Merkle root of the transactions
//	68      4     time, little-endian
//	72      4     bits: the target in floating point, little-endian
//	76      4     nonce, little-endian
//
// The first 64 bytes are the same for every nonce, so their SHA-256 state (the midstate) is computed once, and each try
// costs two more blocks instead of three. On amd64, generated assembly also skips the rounds that do not depend on the nonce, hashes
// several nonces at once, and stops as soon as the most significant word of the hash is known. See Implementation. The build tag purego
// leaves the assembly out.
//
// Not a supported API: it may change in any release.
package sha256d
