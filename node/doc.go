// Package node runs a complete p2pnode node inside a program. Begin with [Start] and [DefaultConfig], as the example
// does. To talk to a node in another process, use package node/client.
//
// The package creates the libp2p host, runs the other packages on it, and reports on the node as a whole: status,
// health, metrics and connectivity. The protocols themselves are implemented elsewhere.
//
//	New:      lock the data directory, load the identity, open the store, create the host and gossipsub
//	Run:      run the features: the replica (state and liveness), bootstrap, discovery, the services of each topic and so on
//	shutdown: release work leases, publish a signed LEAVING status, close everything in reverse order
//
// Start does all of this in the background, and is the shortest way to embed a node in a program.
//
// The package has no command line and no HTTP server. Those are in cmd/p2pnode and package node/api.
package node
