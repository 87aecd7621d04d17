// Package sim simulates whole networks in virtual time, without libp2p, goroutines or clocks. Each node runs the same holder as package
// replica, which makes all decisions about state, syncs, recovery, memory and the store, and the same failure detector and push trees.
// The seed determines a run completely: the overlay, the latencies, and every lost, duplicated or interrupted message.
//
//	Sim --- queue of events in virtual time, ordered by (time, sequence)
//	 ├── overlay: a random D-regular graph; each edge has its own latency
//	 │    └── connection ── streams (ordered, with retransmission): syncs, beats and pushes
//	 │                  └─ rumors (independent messages: lost, duplicated, reordered)
//	 └── node: identity, disk, counters
//	      └── process, while it runs: holder, push tree, run queue, links
//
// # Invariants
//
// The first violated invariant ends the run with a [Violation], which names the seed. After every event that changes an owner's copy,
// or must not change it, the copy must be one that the owner signed and must not be older than before. After every write, the
// namespace must match the operations that produced it. Every copy on a disk must be one that its owner signed.
// After every status change, no running and connected node may be reported
// dead; this check is skipped while [Config.Loss] or [Config.Break] is set. Sim.checkConverged checks whole states: equal replicas
// must have equal counts and nothing to send to each other. After every event, a node that lacks an update which it has
// rejected must not be current.
//
// Signatures are really made and verified. With [Config.VerifyOnce], each distinct message is decoded and verified once for all
// nodes, which changes only the running time.
//
// # Membership and load
//
// Package replica and this package drive the same membership engine, which makes every decision between a beat frame and a verdict,
// and feed the same load meter. Sim.setCPU gives a node a cost for each message, signature and entry. Work then waits in a queue,
// and that wait slows the node's rumors and its failure detector as in a real process. To measure a change to either, run
//
//	go test ./gossipstate/sim -run '^$' -bench Scenarios -benchtime 5x -seed 100 -members 32
//
// It reports the detection time, false suspicions and false deaths under loss, pauses, partitions, restarts, writes and overload.
//
// # What is written twice
//
// Package replica blocks on I/O and this package is driven by events. Each therefore has its own code that moves frames and
// publishes changes, but both take the order of a sync from package syncer. A test in package replica runs one scenario on both,
// and compares keys, values and member statuses.
//
// # What is not modelled
//
// Network and host:
//   - Bandwidth is unlimited, except after Sim.setBandwidth.
//   - Nodes do not share a CPU, a node's run queue has no limit or priorities, and writers never wait.
//   - Sizes are those of the wire encoding, without the headers of pubsub, streams and transports.
//   - There is no discovery, NAT, relay, connection manager or resource manager. The overlay is fixed, and a lost link is redialled.
//     A node dials others only for its first sync, after it was cut off, or to recover lost writes.
//   - Every node can dial every other, and every neighbour's TCP port is found. The port of a stopped node refuses connections
//     unless its machine is gone.
//   - Every link is in the gossip mesh. There is no IHAVE gossip and no peer scoring.
//   - Opening a stream takes no time, and a pull from a peer that is not connected fails without a dial.
//
// Syncs:
//   - Sessions have no byte budget, overall timeout or request limit. The access exchange takes no time.
//   - Every node wants the default number of neighbours, and keeps no partners.
//   - A follower takes another follower for a member when it decides whether it is current. A real one would dial a member, but
//     here thousands of followers stand in for the members of a large network.
//   - A leaving node syncs with all its peers at once.
//
// Faults:
//   - A disk is never damaged or slow. Stored proofs of life follow the true time, whatever the node's clock shows.
//   - No two processes share an identity at the same time. Faulty nodes only accuse falsely, or replay rumors and beats.
//
// There are two topics, and no history, export or import. Only this package's own tests use an access list, watches, small memory
// budgets, full disks, readers, grouped commits, and nodes that join or leave a topic.
//
// Not a supported API: it may change in any release.
package sim
