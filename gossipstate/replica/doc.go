// Package replica replicates the state of a network's topics over a libp2p host and pubsub that the application owns.
// Start with [New] to read and write as a member of the network, as the first example does, or with [Subscribe] and its
// example to only read. Close leaves the host and pubsub running.
//
// # How it works
//
// One goroutine, the loop, owns the holder (package internal/holder), which has all state and makes all decisions. The other
// goroutines do the I/O. They verify signatures before they queue an update for the loop, and hold no lock across network I/O.
//
//	pubsub validator     streams     Set, Get, Watch ...
//	       | verify         | verify         |
//	       +----------------+----------------+
//	                        v
//	                    the loop --- inputs ---> holder
//	                        |    <-- effects ---
//	                        v
//	          store, publishers, watchers
//
// The names of a replica's gossipsub topics and streams begin with /p2pnode/<network>/.
//
//	state/<topic>/1   gossipsub: changes for subscribers, followers and nodes without pushes, and those of the topic members
//	push/4.0.0        changes between members, along spanning trees
//	sync/1.0.0        anti-entropy: differences, in both directions
//	poll/2.0.0        a sync stream that stays open for further requests
//	handover/1.0.0    a sync that the peer stores, before this node leaves a topic
//	forward/1.0.0     confirmations from members that cannot be dialled
//	beat/1.0.0        heartbeats and fingerprints between neighbours
//	access/1.0.0      the access lists of a private network
//	secret/1.0.0      the secret of any other network
//	feed/1.0.0        published topics, for readers
package replica
