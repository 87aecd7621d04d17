// Package wire defines the messages of the replicated state: their types, their protobuf encoding, and how they are signed and verified.
// The package is pure and does no I/O. ../PROTOCOL.md specifies the same format for other languages.
//
// An owner signs one digest over all its entries, rather than each entry:
//
//	signature = Ed25519("p2pnode/digest/1" | len(network) network | len(topic) topic | digest bytes)
//	root      = Merkle root of a binary radix tree on SHA-256(key); 32 zero bytes when empty
//	leaf      = SHA-256(0x00 | SHA-256(key) | canonical entry)
//	node      = SHA-256(0x01 | left | right)
//
// The tree is path-compressed. A single leaf is its own root. Several leaves are split at the first bit of SHA-256(key), counted from
// the most significant, in which they differ: 0 goes left and 1 goes right.
//
//	canonical entry, integers big-endian
//	 0        8      16       24       32     33                65       67
//	 +--------+------+--------+--------+------+-----------------+--------+--------------+--------+-----+
//	 | version| clock| written| expires| flags| SHA-256(value)  | len ct | content type | len ext| ext |
//	 +--------+------+--------+--------+------+-----------------+--------+--------------+--------+-----+
//	   u64      u64    u64      u64      u8     32 bytes          u16      bytes          u16      bytes
//
// flags is 1 for a tombstone and 0 otherwise. The lengths of the names in the signed domain take one byte each.
//
// The Unmarshal functions check only structure and size, so their results are unverified. A State accepts only a [Verified], which only
// [Verify] and [VerifyBatch] create.
package wire
