// Package estimate publishes a member's gauges, and estimates those of all members. The package is pure.
//
// A [Reporter] holds the gauges and decides when to publish them in the member's entry of the replicated state. An estimated gauge is only
// declared in the entry; its values are averaged by [PushSum], whose traffic does not depend on the number of members or on how often the
// values change. No type of this package is safe for concurrent modification.
package estimate
