// Package consensus provides what gossip cannot: locks, leader election and a totally ordered log.
//
// A few nodes, the voters, run Raft (go.etcd.io/raft/v3) over libp2p streams and publish the outcome as ordinary keys. Every node can
// use the group through a Client. The group stays consistent under crashes, pauses and partitions, and makes progress while a majority
// of the voters is connected. It does not tolerate a voter that lies, or a disk that loses synced writes. The replicated state never
// depends on it.
//
// docs/voters.md describes how to operate a group, and sections 30 and 31 of gossipstate/PROTOCOL.md specify it.
package consensus
