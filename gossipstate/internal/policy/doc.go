// Package policy makes the protocol decisions that packages replica and sim share: which owner to pull from which peer ([Pulls]),
// when to sync and with whom ([Syncs]), which beat streams to open, accept and drop ([Neighbours]), how long to batch writes
// into one rumor ([RumorWindow]), and how long pushes and commits wait under overload ([Pacer]).
//
// The package is pure. A component owns its fields, takes values and the current time, and returns decisions. The caller performs
// the I/O and reports the result back. Peers are named by owner ID, iteration order is fixed, and randomness comes from the
// caller's generator, so equal inputs give equal decisions. Nothing here is safe for concurrent use.
package policy
