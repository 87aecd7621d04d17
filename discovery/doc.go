// Package discovery finds the other nodes of a network and keeps connections to a few of them. It is independent of the
// protocols that the nodes then use. An application that owns its host needs only [Join].
//
//	DHT rendezvous ---+
//	mDNS -------------+
//	Add (others) -----+--> candidates --> dial while too few --> neighbours --+
//	Remember ---------+     |  view: a random sample <----- peer exchange ----+
//	                        +-------------- lost: redialled ------------------+
//
// One table holds all known peers. Part of it is the view, a random sample of the network maintained as in Brahms
// (view.go gives the reasons). Neighbours are preferably chosen from the view, and the view is what the node advertises
// to others.
//
// A node chooses half of Config.Target neighbours itself, regardless of inbound connections, and is chosen by about as
// many. It spreads its choices over as many IP prefixes as possible. Two slots are reserved for peers that it has
// chosen for a long time or knows from an earlier run. The connection manager may not trim chosen neighbours, bootstrap
// peers or peers in a gossipsub mesh.
//
// # Peer exchange
//
// The protocol ID is /p2pnode/<network>/peers/1.0.0. A node asks one neighbour every 30 to 60 s, in random order, and
// more often while neighbours are missing. Numbers are big-endian.
//
//	request   n      1 byte   the number of peers requested, 1 to 16
//	response  count  1 byte   at most n; then for each peer:
//	          key    8 bytes  the first 8 bytes of SHA-256(peer id)
//	          seq    8 bytes  the sequence number of its signed record
//	          age    2 bytes  seconds since any node was last connected to it
//	request   want   2 bytes  bit i, from the lowest, requests record i; the requester then closes its side
//	response  size   2 bytes  for each requested record, in order: at most 1,024
//	          record          a libp2p peer record in its original signed envelope
//
// A record must be signed by its peer and must be the one that was offered. Otherwise it is dropped, with the rest of
// the response. A request pushes only the requester itself, as identified by its connection; the peers that it knows
// are accepted only when it is asked in turn. A peer may make a burst of 4 requests and then one every 5 s. Further
// requests are reset with the stream error code for rate limiting.
//
// # Names
//
// Each network has its own DHT protocol, /p2pnode/<network>/kad/1.0.0; its own rendezvous, /p2pnode/<network>, hashed
// as go-libp2p's routing discovery does; and its own mDNS service, _p2pnode-<first 8 hex of SHA-256(network)>._udp.
// Nodes of different networks therefore neither query nor find each other, even through a host that is in both.
//
// # Connections
//
// A neighbour is a connected peer that supports any protocol under /p2pnode/<network>/. When two nodes find each other,
// a hash of both IDs selects one to dial immediately. The other dials only if they are still not connected 1 to 2 s
// later, because simultaneous TCP dials both fail. The swarm tries QUIC addresses before TCP addresses.
//
// The host must be built with libp2p.UDPBlackHoleSuccessCounter(nil) and libp2p.IPv6BlackHoleSuccessCounter(nil). With
// black hole detection on, about a hundred failed dials, as in an hour offline, block nearly all later dials.
//
// The DHT is queried when neighbours are missing, and otherwise once an hour. Each lookup dials the few nodes closest
// to the rendezvous. While a node has more than Target neighbours, it closes its unused outbound connections, such as
// those of lookups, after half a minute. With fewer neighbours it replaces the connections of lookups by connections to
// peers in the view. Lookups thus do not turn the nodes closest to the rendezvous into hubs. The first nodes of a
// network still have more connections than others, because every later node may choose them.
//
// A node stores its own record in the DHT within half a minute of its start, and then renews it. If it has enough neighbours and
// knows n peers, with n at least 16, it stores the first record only with a probability of 4/(n+1), and each later one with 16/(n+1).
// Peer exchange advertises the other nodes.
//
// A host with more than Config.Most peers advertises other peers to new nodes, and then closes the connections that it
// does not need, with libp2p's error code for a resource limit. This frees capacity for the next new node. Peers that
// request nothing are left to the connection manager.
package discovery
