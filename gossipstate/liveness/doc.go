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
// A live accuser is alive in this table, is not being ignored, and has been known for Probation or since this node's
// own first Probation. A suspect whose timeout has expired, and which lacks only a quorum, is not counted in n. Tables
// with the same state and newest beats therefore agree within one timeout. They may need Probation longer if an accuser
// is new to one of them, is ignored by it, or was recently dead. A dead member stays dead until a newer proof of life
// arrives.
//
// An initial accusation (Accusation.Early) only raises suspicion. It counts towards the quorum when its author confirms
// it because the suspicion has lasted, and only then do other nodes add theirs. A member that is paused and resumes in
// time is therefore never declared dead, however long the accusation and its refutation take to spread.
//
// If a quorum reports that the member's port refuses connections, the timeout is one beat interval shorter. If members
// are trusted (Config.Trusting) and this node's own dial is refused too, the timeout is only RefusedTimeout. Without
// that dial, three malicious accusers could repeatedly have any member declared dead until its next beat.
//
// A Sybil attacker can make members suspect. To have one declared dead, it needs a quorum of identities that all nodes
// have known for Probation, and the member must stay unheard for the whole timeout. As long as one honest path to the
// member exists, its next beat refutes each accusation. An accuser that is often refuted is ignored for a time, and its
// reports of refused connections never shorten a timeout again.
//
// # Accusing
//
// A node accuses a neighbour if its beats stop, or if its connection breaks and the redial fails. It accuses another
// member if it is one of that member's designated monitors (see isMonitor), and either others accuse the member or no
// proof of life has arrived for three background periods. It first asks other neighbours and dials the member: see
// Probe. It does not accuse a member that already has a quorum of accusers.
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
// # Rules that delay an accusation or a verdict
//
// Rules 1 to 14 delay an accusation by this node, and rules 15 to 27 delay a dead verdict. "Period" is the background
// period, and "catch-up" is the lesser of that and MaxCatchUp (30 s). Rule 21 may be followed by rule 20, so a
// verdict can be delayed by two catch-up times in a row.
//
//	#   trigger                           effect                                      bound
//	--  --------------------------------  ------------------------------------------  ------------------------
//	1   A member is silent.               Not accused for MissedBeats expected        3 intervals by default
//	                                      intervals, nor below PhiSuspect.
//	    test: TestNeighbours, TestIndirectlyMonitoredMembers
//
//	2   A neighbour's beats arrive        Phi grows more slowly.                      10 signed intervals in
//	    irregularly.                                                                  all, by default
//	    test: TestASilentMemberIsSuspectThenDead
//
//	3   No beat of an indirectly          Its silence is reduced by the time to       0.5 s per member of the
//	    monitored member's chain is       verify all first beats within one source's  table
//	    verified yet.                     HashRate.
//	    test: TestIndirectlyMonitoredMembers
//
//	4   This node is not a designated     It leaves the accusation to the 3           log2(members/3) periods,
//	    monitor of a member.              monitors, whose number doubles each         rounded up
//	                                      period.
//	    test: TestRanks, TestAHubThatDiesWithItsLeavesIsFoundDead
//
//	5   This node would be the first to   It waits for a jitter, whose window grows   window of 200 ms to 2 s
//	    accuse a silent neighbour.        with duplicate accusations.
//	    test: TestJitterAdaptsToPropagationDelay
//
//	6   This node is about to accuse.     It first probes through up to MaxVia        ProbeTimeout (700 ms)
//	                                      neighbours, and dials. It waits while       scaled by rule 17, or
//	                                      MaxProbes are queued.                       the end of rule 1
//	    test: TestTranscripts
//
//	7   No peer answers a probe of two    The probe is extended.                      ProbeTimeout, once
//	    or more parts.
//	    test: TestTranscripts
//
//	8   A probe reaches the member.       It gets MissedBeats more intervals.         MaxReprieves (3) times
//	                                                                                  in a row
//	    test: TestOwnAccusations
//
//	9   The local health score (Ill) is   A neighbour may miss Ill times as many      9 intervals in all
//	    2 or 3.                           beats.
//	    test: TestRepeatedPausesDelayAccusations
//
//	10  This node's timers fire late.     Accusations and confirmations wait for      MaxGrace (30 s)
//	                                      Grace, unless a port refused.
//	    test: TestAStarvedNodeProbesAndAccusesLater, TestAStarvedNodeConfirmsLater
//
//	11  This process was paused.          All silences, probes and suspicions are     the length of the pause
//	                                      shifted, so verdicts are delayed too.
//	    test: TestANodeThatSleptAccusesNobody, TestAPauseMovesSuspicionsAndProbes
//
//	12  A member is suspect because of    The first accuser confirms, and others      max(SuspicionMin, 2 beat
//	    silence.                          accuse, only once the suspicion has         intervals) + 1 interval
//	                                      lasted.
//	    test: TestTheFirstAccuserConfirmsLater, TestInitialAccusationsDoNotKill
//
//	13  Another accusation cites a newer  The suspicion restarts. This node's         once per genuine beat
//	    beat.                             accusation must be confirmed again, or is
//	                                      withdrawn.
//	    test: TestANewerBeatInAnAccusationRestartsTheSuspicion, TestAnAccusationThatRefutesTheOwnOneStandsAlone
//
//	14  This node's list holds            A new accusation waits for a free entry.    until one is refuted, or
//	    MaxAccusations (64).                                                          dead for a period
//	    test: TestOwnAccusations
//
//	15  A member becomes suspect.         The timeout is SuspicionMin + 1 beat        3.2 s by default
//	                                      interval, and at least 3 intervals.
//	    test: TestVerdicts
//
//	16  Fewer than 3 accusers count.      The timeout is multiplied by 1.5 for one    factor 1.5
//	                                      accuser and 1.2 for two.
//	    test: TestTimeoutScalesWithAccusersAndHealth
//
//	17  The local health score is above   Timeouts are multiplied by 1 + Ill/2.       factor 2.5
//	    0.
//	    test: TestTimeoutScalesWithAccusersAndHealth
//
//	18  This node's timers fire late.     Twice Grace is added to the timeout,        60 s
//	                                      except to RefusedTimeout.
//	    test: TestAStarvedNodeJudgesLater
//
//	19  A quorum reports a refused port,  RefusedTimeout does not apply. The dial is  the normal timeout
//	    but this node's dial is not       made once per Probation, and is
//	    refused.                          rate-limited.
//	    test: TestFastPathNeedsALocalRefusal
//
//	20  This node starts, gets its first  Indirectly monitored members stay suspect,  catch-up
//	    neighbour, or regains two         unless the quorum reports a refused port.
//	    neighbours after a long silence.
//	    test: TestCatchUpAfterStart, TestCatchUpAfterPartition
//
//	21  Syncs deliver many digests.       All suspects stay suspect, unless           catch-up
//	                                      RefusedTimeout applies.
//	    test: TestSyncBacklogDelaysVerdicts
//
//	22  A quorum forms more than          The timeout restarts, unless the quorum     catch-up, from the start
//	    SuspicionMin after the timeout.   reports a refused port.                     of the suspicion
//	    test: TestALateQuorumRestartsTheTimeout
//
//	23  An accuser was recently dead.     It does not count towards the quorum,       catch-up
//	                                      unless it reports a refused port.
//	    test: TestAPartitionedAccuserDoesNotCountAtOnce
//
//	24  An accuser is new.                It raises suspicion, but does not count     Probation (1 min)
//	                                      towards the quorum.
//	    test: TestVerdicts
//
//	25  The next beats refute 8           Its accusations are ignored.                Probation
//	    accusations of one accuser
//	    within Probation.
//	    test: TestPrematureAccusersAreIgnored
//
//	26  A beat that may refute the        The verdict waits, but only in this node's  30 s per beat, Probation
//	    accusations awaits verification.  first Probation.                            in all
//	    test: TestARefutationWaitsUntilItCanBeChecked
//
//	27  Few members are alive, and        Those suspects still count in n, which      their own timeout
//	    others are suspect.               keeps the quorum up.
//	    test: TestAQuorumIsTheLiveMembersOrThree
package liveness
