// Package aggregate computes counts, sums, means and quantiles of values that the members of a network report. The package is pure;
// package live runs it on a replica, and is the one that most programs use.
//
// A member reports named values, called gauges. A [Reporter] holds them and decides when to publish them in the member's entry of the
// replicated state. [Fold] summarizes the entries of all members exactly. An estimated gauge is only declared in the entry; its values
// are averaged by [PushSum], whose traffic does not depend on the number of members or on how often the values change.
//
// No type of this package is safe for concurrent modification. Section 26 of PROTOCOL.md specifies the encodings and the rules.
package aggregate
