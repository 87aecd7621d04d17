// Package sim simulates whole networks in virtual time, without libp2p, goroutines or clocks. It runs the production code for state,
// reconciliation, failure detection and the lifetime of keys, and the same scheduling of pulls, syncs, neighbours, rumors and pushes as
// package replica. The seed determines a run completely: the overlay, the latencies, and every lost, duplicated or interrupted message.
//
//	Sim --- queue of events in virtual time, ordered by (time, sequence)
//	 ├── overlay: a random D-regular graph; each edge has its own latency
//	 │    └── connection ── streams (ordered, with retransmission): syncs, beats and pushes
//	 │                  └─ rumors (independent messages: lost, duplicated, reordered)
//	 └── node: identity, disk, counters
//	      └── process, while it runs: gossipstate.State per topic, membership engine, load meter, run queue, links, policy
//
// # Invariants
//
// The first violated invariant ends the run with a [Violation], which names the seed. After every event that changes an owner's copy,
// or must not change it, the copy must be one that the owner signed and must not be older than before. After every write, the
// namespace must match the operations that produced it. After every status change, no running and connected node may be reported
// dead; this check is skipped while [Config.Loss] or [Config.Break] is set. [Sim.CheckConverged] checks whole states: equal replicas
// must have equal counts and nothing to send to each other.
//
// Signatures are really made and verified. With [Config.VerifyOnce], each distinct message is decoded and verified once for all
// nodes, which changes only the running time.
//
// # Membership and load
//
// Package replica and this package drive the same membership engine, which makes every decision between a beat frame and a verdict,
// and feed the same load meter. [Sim.SetCPU] gives a node a cost for each message, signature and entry. Work then waits in a queue,
// and that wait slows the node's rumors and its failure detector as in a real process. To measure a change to either, run
//
//	go test ./gossipstate/sim -run '^$' -bench Scenarios -benchtime 5x -seed 100 -members 32
//
// It reports the detection time, false suspicions and false deaths under loss, pauses, partitions, restarts, writes and overload.
//
// # What is written twice
//
// Package replica blocks on I/O and this package is driven by events. Each therefore has its own code for the frames of sync streams
// and for what follows an applied update. A test in package replica runs one scenario on both and compares keys, values and member
// statuses.
//
// # What is not modelled
//
// Network and host:
//   - Bandwidth is unlimited. Nodes do not share a CPU, a node's run queue has no limit or priorities, and writers never wait.
//   - Sizes are those of the wire encoding, without the headers of pubsub, streams and transports.
//   - There is no discovery, NAT, relay, connection manager or resource manager. The overlay is fixed, and a lost link is redialled.
//   - Every node can dial every other, and every neighbour's TCP port is found. The port of a stopped node refuses connections
//     unless its machine is gone.
//   - Every link is in the gossip mesh. There is no IHAVE gossip and no peer scoring.
//   - Opening a stream takes no time, and a pull from a peer that is not connected fails without a dial.
//
// Timing:
//   - A process ticks every [Config.Tick], whereas a replica sleeps until something is due.
//   - Setting the clock does not renew the beat chain.
//   - Every node wants the default number of neighbours.
//
// Syncs:
//   - Sessions have no byte budget, overall timeout or request limit, and updates are sent in owner order instead of by priority.
//   - A starting node does not avoid requesting the same copy from several peers, and absent members are not requested by name.
//   - A hello does not tell a peer that it was forgotten.
//   - A leaving node syncs with all its peers at once.
//
// Recovery:
//   - The hand-back of lost state is a direct dial that delivers the whole snapshot. It is repeated after the next refused digest,
//     not by a pull with backoff, and refused digests are not left out of later syncs.
//   - The key recovery/holds does not exist, so an owner never dials the holders of its lost writes.
//   - A recovering node neither withholds answers nor holds back rumors.
//   - The disk never fails and is never damaged, so nothing is salvaged. Writing to it takes no time.
//
// Admission and retention:
//   - There is no memory budget, eviction, or rate limit on new owners or useless updates.
//   - There are no dormant copies.
//   - Followers keep no member table, do not poll for beats and forget no owner.
//   - No two processes share an identity at the same time, and there is no evidence of equivocation. Faulty nodes only accuse falsely
//     or replay rumors and beats.
//
// There are two topics, and no history, export or import. Only this package's own tests use an access list, watches, and nodes
// that lack a topic.
package sim
