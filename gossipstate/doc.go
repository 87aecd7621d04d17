// Package gossipstate implements the replicated state: one namespace of signed keys per owner, and the rule by which a replica applies
// updates to it. The package is pure: time is an argument, and nothing blocks, locks or logs. A State is not safe for concurrent use.
// Package replica runs it on a libp2p host.
//
//	State: this replica's copy of one topic
//	└── owner (Ed25519 key)          written only by that owner
//	    ├── signed digest            generation, version, floor, root
//	    └── Merkle radix tree        key -> value, version, clock (a deleted key is a tombstone)
//
// For each owner, a State holds exactly the entries that the owner signed in one digest. [State.Apply] either moves the owner's copy to
// a newer digest atomically or changes nothing. Shared keys, which several owners may write, have a merged view over all owners: the
// entry with the highest clock wins, and ties go to the highest owner ID. If a tombstone wins, the key is absent.
//
// A digest may carry a lineage, by which replicas notice that its owner has lost writes: see [ErrDiverged] and [State.PrepareMerge].
//
// PROTOCOL.md in this directory specifies the wire format and the invariants for implementations in other languages.
package gossipstate
