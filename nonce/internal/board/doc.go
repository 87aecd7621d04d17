// Package board derives the state of all jobs from their records, and decides which cells a worker takes. It also encodes those records,
// whose format package nonce describes. The package is pure and does no I/O.
//
// A [Board] accepts the keys in any order. The same keys, live workers and times give the same results on every node, so workers that
// see the same state never lease the same cell.
package board
