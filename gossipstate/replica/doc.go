// Package replica replicates the state of a network's topics over a libp2p host and pubsub that the application owns.
// Start with [New] to read and write as a member of the network, as the first example does, or with [Subscribe] and its
// example to only read. Close leaves the host and pubsub running.
//
// # How it works
//
// A replica publishes and validates rumors, repairs missed updates over sync streams (anti-entropy), and exchanges
// heartbeats (beats) with its neighbours.
//
//	gossipsub topic  /p2pnode/<network>/state/<topic>/1   rumors: the latest change, pushed to all peers
//	sync stream      /p2pnode/<network>/sync/1.0.0        anti-entropy: differences, in both directions
//	push stream      /p2pnode/<network>/push/3.0.0        changes, along spanning trees
//	forward stream   /p2pnode/<network>/forward/1.0.0     confirmations from members that cannot be dialled
//	handover stream  /p2pnode/<network>/handover/1.0.0    a sync that the peer stores, before this node leaves a topic
//	beat stream      /p2pnode/<network>/beat/1.0.0        heartbeats and fingerprints between neighbours
//
//	           pubsub validator   sync streams   beat streams      Set, Get, Watch ...
//	                  |  verify        | verify        | verify           |
//	                  +----------------+-------+-------+------------------+
//	                                           v
//	                     the loop: one goroutine owns all state
//	                 gossipstate.State per topic, liveness.Table, links, pulls
//	                                           |
//	                              store, publishers, watchers
//
// Signatures are verified before an update is queued for the loop, and the loop applies the update. No lock is held across network I/O.
package replica
