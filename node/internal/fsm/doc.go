// Package fsm is the state machine that the voters replicate: sessions, locks with fencing tokens, and the numbering of the
// total-order log. It also holds the timing of leases, and the encodings of section 31 of gossipstate/PROTOCOL.md.
//
// The package is pure: time is an argument, and no type is safe for concurrent use. Applications use package consensus instead.
package fsm
