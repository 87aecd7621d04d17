// Package bootstrap connects a node to the first peers of its network. It parses the multiaddrs that a user entered,
// explains any mistakes in them, and keeps a connection to each of those peers for as long as the node runs.
//
//	"/dns4/b1.example.org/udp/4747/quic-v1/p2p/12D3..."
//	   | Parse, ParseAll        on a mistake: *AddrError{Slug, Addr, Detail, Hint}
//	peer.AddrInfo
//	   | New(host, Config)      one entry per peer, excluding the node itself
//	Dialer.Run                  per peer:  resolve names -> dial -> connected -> lost
//	                                          ^------- jittered backoff ------------+
//
// ParseSeeds also accepts HOST:PORT and multiaddrs without a peer ID. The Dialer then tries every address of the name, and
// accepts the peers that answer there.
//
// An unreachable peer never stops the node. It is retried indefinitely with exponential backoff, and State explains why
// each address failed, in terms that an operator can act on.
//
// ReadPeers and WritePeers store the peer cache, with which a node rejoins its network after a restart.
//
// Not a supported API: it may change in any release.
package bootstrap
