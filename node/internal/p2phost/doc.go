// Package p2phost holds the libp2p and gossipsub settings of a node: transports, dial ranking, resource limits, a
// bounded peerstore, peer scoring, mesh tracing and connection filters. Package node assembles the host from them.
package p2phost
