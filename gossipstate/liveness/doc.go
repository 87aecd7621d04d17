// Package liveness is the failure detector: it decides which members are alive. It is pure. Its inputs are beats,
// digests, accusations, connection events and the time; its outputs are a member table and its transitions.
//
// # Beats
//
// A beat is a heartbeat that cannot be forged. An owner signs the end of a hash chain, the anchor, in its digest in the
// topic "members", and then proves that it is alive by revealing the chain's preimages one by one. Verifying a beat
// costs one hash. Only the owner can produce a beat before it is revealed, and any node may relay it.
//
//	tag    = SHA-256("p2pnode/beat/1" | owner (32 bytes) | generation (8, big-endian))
//	x(0)   = seed, 16 random secret bytes
//	x(i+1) = first 16 bytes of SHA-256(x(i) (16) | tag (32) | i (4, big-endian))
//	anchor = x(length)
//	beat k = x(length-k), k = 1..length <= 4096 (more: below); "beat 0" is the anchor
//
// The owner and generation enter through the tag, so that the 52 bytes of a step fit in one SHA-256 block, which takes
// 95 ns instead of 145 ns for two. Chains of different owners or generations are unrelated. The test vector for owner
// 000102..1f, generation 0x0102030405060708, seed a0a1..af and length 4 is:
//
//	tag    11503733dcb867801c05333f09b1b25ee6d5be8a1f02c49f8b2a13a55027e628
//	beat 4 a0a1a2a3a4a5a6a7a8a9aaabacadaeaf    (the seed)
//	beat 3 949a3020bf0a9322c0e6df0246987a0e
//	beat 2 1d081c5486eaaaa4b6a449fb3def8182
//	beat 1 a04febce4aac848ec7b81251082ba28d
//	anchor 57f9a3f9cae2e9d1db859ff9c0a6bdd7    (beats refer to it as 0x57f9a3f9)
//
// Verifying a beat must never cost more than 4,096 hashes. But 4,096 beats last only 48 minutes, and each new chain
// needs a new digest, which is a rumor to all members; with 1,000 members those rumors would cost as much as all other
// traffic. A longer chain therefore consists of up to 16 strands. Each strand is a hash chain of 4,096 beats with its
// own seed and anchor, and one digest signs all the anchors. The beat index and i run continuously across strands.
//
// # Proof of life
//
// An owner's proofs of life are ordered by (generation, version, beat index): see Proof. A beat is combined with the
// newest known digest, and counts only if that digest carries its anchor. The order uses no clock, so replayed or
// reordered proofs change nothing, and nodes with the same digests and newest beats have the same proofs.
//
// # Status
//
//	                   accused by               accused by a quorum
//	first digest       any member               until the timeout
//	------------> alive ----------> suspect ------------------> dead
//	                ^                  |                          |
//	                +------------------+--------------------------+   any newer proof of life, immediately
//
// A member has the status left whenever its newest digest says LEAVING. Beats do not change that; a newer digest that
// says RUNNING makes it alive again. The table keeps only the highest generation of each owner.
//
// Verdicts are derived from replicated state. Each node publishes its accusations, each with the newest proof of life
// that it knew (see Accusation and SuspectsKey). An accusation is valid until a newer proof refutes it. One valid
// accusation makes a member suspect. It is declared dead once the suspicion timeout has passed and it is accused by a
// quorum of
//
//	max(1, min(3, n))   live accusers, n = live members other than the accused
//
// A live accuser is alive in this table and is not being ignored. One of them must be this node, or have been known for
// Probation or since this node's own first Probation. A suspect whose timeout has expired, and which lacks only a
// quorum, is not counted in n. Tables with the same state and newest beats therefore agree within one timeout. They may
// need Probation longer if all accusers are new to one of them, or one is ignored by it or was recently dead, and three
// background periods longer if the member still answers the dials of one of them. A dead member stays dead until a newer
// proof of life arrives.
//
// An initial accusation (Accusation.Early) only raises suspicion. It counts towards the quorum when its author confirms
// it because the suspicion has lasted, and only then do other nodes add theirs. A member that is paused and resumes in
// time is therefore never declared dead, however long the accusation and its refutation take to spread.
//
// If a quorum reports that the member's port refuses connections, the timeout is one beat interval shorter. If members
// are trusted (Config.Trusting) and this node's own dial is refused too, the timeout is only refusedTimeout. Without
// that dial, three malicious accusers could repeatedly have any member declared dead until its next beat.
//
// A Sybil attacker can make members suspect. To have one declared dead, it needs a quorum with an accuser that has been
// known for Probation, and the member must stay unheard for the whole timeout. That is not enough where members are not
// trusted: a node then probes the member before the verdict. A neighbour's newer beat refutes the accusations, and an
// answered dial gives the member three background periods to be heard.
// An accuser that is often refuted is ignored for a time, and its reports of
// refused connections never shorten a timeout again.
//
// # Accusing
//
// A node accuses a neighbour if its beats stop, or if its connection breaks and the redial fails. It accuses another
// member if it is one of that member's designated monitors (see isMonitor), and either others accuse the member or no
// proof of life has arrived for three background periods. It first asks other neighbours and dials the member: see
// Probe. It does not accuse a member that already has a quorum of accusers. In a large trusted network, a death also
// makes each node probe its successor in the order of IDs, which finds members that failed with all their neighbours.
//
// Silence is measured by phi, relative to an expected interval. A neighbour that sends its beats to this node is
// monitored directly. Its expected interval is the mean of the recent ones, and never less than the interval that it
// signed. All other members are monitored indirectly. Their expected interval is the background period, in which a
// relayed beat reaches most nodes once. Phi is 0 during the first interval and, for regular arrivals, grows by 4 in
// each further one, so the default threshold of 8 means three intervals. (The usual formula,
// phi = silence / (interval * ln 10), would make that 18 intervals, which is too slow for such regular beats.)
//
// Digests are forwarded by other nodes and stored on disk, so an owner's first digest does not prove that it is alive
// now. The owner is listed as alive and its silence starts to count. It then either proves that it is alive, or becomes
// suspect and dead like any other indirectly monitored member. A death that was declared before this process started is
// not judged again: see Table.Deaths and Table.Synced.
//
// # The observation clock
//
// Silence counts only while this node could have heard. The time of silences, probes and suspicions stands still while
// the process is paused, and runs slowly while it is starved of CPU: see Table.Grace. It keeps running on a node that
// hears no neighbour, or the last node of a network would never declare the others dead.
//
// # Rules that delay an accusation or a verdict
//
// Each rule names its test, and the scenarios of BenchmarkScenarios in package sim that get worse without it. "Period"
// is the background period, and the catch-up time is the lesser of that and MaxCatchUp.
//
//  1. The observation clock, described above. (TestSuspendedNodeAccusesNoMemberOnResume; sim: sudden overload,
//     starvation)
//  2. A silent member is not accused for MissedBeats expected intervals, nor below PhiSuspect. (TestNeighbours)
//  3. Phi grows more slowly for a neighbour with irregular beats, up to 10 intervals in all. (TestPhi; sim: heavy loss)
//  4. An indirectly monitored member is left to 3 monitors, whose number doubles each period. (TestRanks; sim: short
//     pauses)
//  5. The first accuser waits for a jitter. Its window grows from 200 ms to 2 s with duplicate accusations.
//     (TestJitterAvoidsADuplicateAccusation)
//  6. An accuser first dials, and probes through up to MaxVia neighbours, for ProbeTimeout. (TestOwnAccusations; sim:
//     heavy loss)
//  7. A probe that no peer answers is extended once. (TestTranscripts; sim: heavy loss)
//  8. A member that a probe reaches gets MissedBeats more intervals, up to MaxReprieves times in a row.
//     (TestOwnAccusations; sim: heavy loss)
//  9. The first accuser confirms, and others accuse, only after the suspicion timeout.
//     (TestTheFirstAccuserConfirmsLater; sim: short pauses)
//  10. An accusation that cites a newer beat restarts the suspicion. (TestANewerBeatInAnAccusationRestartsTheSuspicion)
//  11. Beyond MaxAccusations, a new accusation waits until one is refuted or its member has been dead for a period.
//     (TestOwnAccusations)
//  12. The suspicion timeout is SuspicionMin plus one beat interval, and at least 3 intervals. Without the added
//     interval, a pause of 4 s can end in a false death. (TestVerdicts)
//  13. refusedTimeout applies only if this node's own dial is refused too. (TestFastPathNeedsALocalRefusal)
//  14. New accusers alone form no quorum for Probation. (TestVerdicts)
//  15. An accuser with 8 premature accusations within Probation is ignored for Probation.
//     (TestPrematureAccusersAreIgnored; sim: false accusers)
//  16. Other suspects count in n until their own timeout, which keeps the quorum up.
//     (TestQuorumIsTheNumberOfLiveMembersUpToThree)
//  17. After this node starts or regains two neighbours, indirectly monitored members stay suspect for the catch-up
//     time. (TestCatchUpAfterStart, TestCatchUpAfterPartition)
//  18. While syncs deliver many digests, suspects stay suspect for up to the catch-up time.
//     (TestSyncBacklogDelaysVerdicts)
//  19. A quorum that forms late restarts the timeout, up to the catch-up time. (TestALateQuorumRestartsTheTimeout)
//  20. An accuser that was dead does not count towards the quorum for the catch-up time.
//     (TestAPartitionedAccuserDoesNotCountAtOnce)
//  21. In this node's first Probation, a verdict waits for an unverified beat that may refute it.
//     (TestARefutationWaitsUntilItCanBeChecked)
//  22. Unless members are trusted, a node that does not accuse the suspect itself probes it, at a limited rate. Without
//     a failed probe, the verdict waits for MissedBeats expected intervals. (TestAccusationsOfOthersAreVerified)
//
// Rules 17 to 21 matter in large networks, where a refutation can wait behind hundreds of digests. Each prevents false
// deaths that were seen among 1,000 simulated nodes; runs with up to 200 nodes have not needed them. A refused port is
// exempt from rules 17, 19 and 20, and refusedTimeout from rule 18.
//
// Not a supported API: it may change in any release.
package liveness
