// Package lifetime decides when a node may give data up. It has one rule: give up nothing until what replaces it is
// settled. docs/guarantees.md states what follows for users, and sections 9 and 10 of PROTOCOL.md for other
// implementations.
//
//   - An owner withdraws an overwritten value, or drops a tombstone, once every holder has had the change (settled.go,
//     withdraw.go).
//   - An entry that would leave the merged view without a successor is pinned, until the successor arrives or this node
//     has adopted the entry (pins.go).
//   - A silent owner is forgotten once no shared key depends on it (trusted.go).
//   - A holder records that the keys of a dropped copy have other owners. Only then do other holders, and the owner if
//     it returns, give them up (handover.go, returning.go).
//
// An open network cannot afford to wait, because anyone can create owners. It has time limits instead (open.go).
//
// The package is pure. Packages replica and sim each have one file that feeds an Engine and carries out its decisions.
package lifetime
