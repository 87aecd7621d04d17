// Package lifetime decides when a node may discard data. docs/guarantees.md states what follows for users, sections 9
// and 10 of PROTOCOL.md specify it, and the test in the directory model checks the rules in every order of events.
//
//  1. A write that a node shows yields only to a later write. Otherwise it is pinned, and adopted if it has lost its
//     owner (pins.go).
//  2. A tombstone that hides nothing may go at any time, even if members are away (withdraw.go).
//  3. A node remembers which writes it has received (received.go). One that it no longer shows is obsolete: the node
//     refuses a copy that has it, and tells that copy's owner (obsolete.go).
//  4. A node that has missed a tombstone is stale. It takes the view of a peer that has not (review.go).
//
// For example, nodes A, B and C show key k, which A has written, and C is switched off:
//
//  1. B deletes k with a tombstone, and A withdraws its value. B later drops the tombstone (rule 2).
//  2. C returns and fetches A's copy, which lacks k. C has no later write, so it pins the value (rule 1).
//  3. C fetches all that B holds, finds no later write of k, and ends the pin (rule 4).
//  4. Had C adopted k meanwhile, A and B would refuse its copy, and C would withdraw the value (rule 3).
//
// A key that a restored or reverted owner lacks counts as deleted only with evidence (ancestry.go).
//
// A silent owner is forgotten once no shared key depends on it (forget.go). Anyone can create owners in an open
// network, so its operator may choose time limits instead (dormant.go). A change of the network's secret removes what
// the excluded peers have written since (exclusion.go).
//
// The package is pure. Package holder feeds an Engine and carries out its decisions.
package lifetime
