// Package eventlog implements FIFO and causal broadcast on top of the replicated state. The package is pure; package broadcast/live runs
// it on a replica.
//
// An author keeps its recent events in a fixed set of its own keys, called segments. A [Writer] computes the mutations that append to
// them. On every node, [Logs] holds the decoded segments of all authors, and each subscriber reads them with a [Sequencer], which
// delivers every event once and in order, or reports a [Gap]. A [Cursor] records how far a subscriber has read. A [Frontier] supplies
// the causes of the next causal event. A [Trace] outlives an author's keys, and a [Branch] repairs them after the author has lost its store.
//
// No type of this package is safe for concurrent use, except Cursor, which is immutable. Section 25 of PROTOCOL.md specifies the encoding
// and the rules of delivery.
package eventlog
