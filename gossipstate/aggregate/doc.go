// Package aggregate computes counts, sums, means and quantiles of values that the members of a network report. The package is pure;
// package live runs it on a replica, and is the one that most programs use.
//
// A member reports named values, called gauges, in its entry of the replicated state. [Fold] summarizes the entries of all members exactly.
// Section 26 of PROTOCOL.md specifies the encodings and the rules.
package aggregate
