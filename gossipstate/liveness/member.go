// This file holds the state of one member, its public views, and the estimate of its clock offset.

package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Status is this node's view of a member. The zero Status means that the member is not in the table.
type Status uint8

const (
	// Alive means that there is no valid accusation against the member.
	Alive Status = iota + 1
	// Suspect means that the member is unreachable or has been silent for too long. It is declared dead unless a newer
	// proof of life arrives in time.
	Suspect
	// Dead means that the member was declared dead. It stays dead until a newer proof of life arrives.
	Dead
	// Left means that the member announced its departure in its signed digest.
	Left
	// Forgotten means that the member was removed from the table. It appears only in a Transition.
	Forgotten

	statuses = iota + 1
)

// String returns the name shown to users, or "" for the zero Status.
func (s Status) String() string {
	return [...]string{"", "alive", "suspect", "dead", "left", "forgotten"}[min(s, statuses-1)]
}

// Member is a snapshot of one row of the table.
type Member struct {
	Owner      wire.ID
	Status     Status
	Phi        float64   // dimensionless, >= 0, see the package comment; 0 for this node and for members that left
	Heard      time.Time // when the newest proof of life arrived; zero if none has
	Generation wire.Generation
	Version    wire.Version // version of its state in the topic "members"
	BeatIndex  uint32       // newest beat under that version's anchor, or 0
	Neighbour  bool         // whether it has a beat stream with this node
	Since      time.Time    // when it entered this status
	// Clock is how far the member's wall clock is ahead of this node's, minus the transit time of a beat. It is
	// negative if the clock is behind. It is known only for members that send beats directly to this node, and is used
	// only for display.
	Clock      time.Duration
	ClockKnown bool
	Accusers   []wire.ID // authors of the valid accusations, sorted, at most MaxNamed; nil if there are none
	Refuter    wire.ID   // the peer that delivered the last refutation of a suspicion or death; zero if there was none
	Refuted    time.Time // when that refutation arrived
}

// Transition is one change of a member's status.
type Transition struct {
	Owner    wire.ID
	From, To Status  // From is the zero Status when the owner was not in the table
	Phi      float64 // this node's phi for the member just before the change
	// Accusers lists the authors of the valid accusations when To is Suspect or Dead, sorted and at most MaxNamed.
	// Otherwise it is nil.
	Accusers []wire.ID
	Timeout  time.Duration // current suspicion timeout when To is Suspect or Dead, otherwise 0
	Refuter  wire.ID       // the peer that delivered the proof of life that ended a suspicion or death, otherwise zero
	Reason   string        // human-readable evidence, such as "no beat for 2.1s", "connection refused" or "restarted"
	At       time.Time
	// Inherited marks a death that an earlier process or other nodes had already declared: see Table.Synced.
	Inherited bool
}

// historyLength is the number of transitions kept per member.
const historyLength = 16

// recordTransition appends tr to the status history of m.
func (m *member) recordTransition(tr Transition) {
	if len(m.history) == historyLength {
		m.history = slices.Delete(m.history, 1, 2) // keep the first, which shows how the member became known
	}
	m.history = append(m.history, tr)
}

// Story returns the status history of a member: its first transition and its last 15, oldest first. It returns nil if
// the member is not in the table.
func (t *Table) Story(owner wire.ID) []Transition {
	if m := t.members[owner]; m != nil {
		return slices.Clone(m.history)
	}
	return nil
}

// Proof identifies an owner's newest proof of life: beat Index under the digest (Generation, Version). The zero Proof
// means that there is none.
type Proof struct {
	Generation wire.Generation
	Version    wire.Version
	Index      uint32 // 0 stands for the digest itself
}

// Compare orders the proofs of one owner. The result is negative if p is older than other.
func (p Proof) Compare(other Proof) int {
	return cmp.Or(
		cmp.Compare(p.Generation, other.Generation),
		cmp.Compare(p.Version, other.Version),
		cmp.Compare(p.Index, other.Index),
	)
}

// cause is this node's own cause of suspicion against a member.
type cause uint8

const (
	none       cause = iota
	silent           // directly monitored, and its beats stopped
	indirect         // indirectly monitored, and no proof of life was relayed or others accuse it
	refused          // directly monitored, connection lost, redial refused
	unanswered       // directly monitored, connection lost, redial unanswered
	swept            // indirectly monitored, and the target of a sweep
)

// member is the table's state for one owner: about 500 bytes, plus 200 while it is directly monitored. The fields that
// Tick reads come first.
type member struct {
	owner       wire.ID
	status      Status
	cause       cause       // cause of this node's own suspicion or accusation, if any
	silentSince time.Time   // time of the newest proof of life or of first sight; see postpone
	suspicion   *suspicion  // nil if it is not accused
	probe       *probeState // nil if it is not being probed
	arrivals    *arrivals   // nil if it is not directly monitored
	next        time.Time   // when its next check is due: see timerHeap
	idleUntil   time.Time   // earliest next check while it is dead or idle
	heapIndex   int         // 1-based position in the timer heap, or 0

	verifier verifier    // for the digest's chain
	seed     uint64      // cached rankSeed; 0 if not computed for this chain yet
	digest   wire.Digest // the newest digest

	nextNamed *member // next member with the same anchor name
	named     bool    // reachable through Table.names

	since       time.Time
	heard       time.Time // see Member.Heard
	beatAt      time.Time // arrival time of the newest beat
	unrelayed   bool      // the newest beat has not been relayed yet
	relayQueued bool      // in Table.relayQueue
	coolingDown bool      // in Table.cooldowns
	targets     []wire.ID // neighbours to relay its beat to, at most relayFanout
	beatSource  wire.ID   // the peer that delivered the newest beat
	urgentProof Proof     // the newest proof that was sent to all neighbours as urgent

	redialCause   cause     // refused or unanswered after a failed redial, otherwise none
	lostAt        uint32    // with redialCause: the newest beat that it can have sent before the connection broke
	refuses       bool      // its port has refused this node's own dial since the newest proof of life
	checkAt       time.Time // earliest time to verify a reported refusal: see checkPort
	suspected     time.Time // start of the suspicion; see postpone
	noQuorumAt    time.Time // when the suspicion last lacked a quorum: see lateQuorumDelay
	reprieveUntil time.Time // it answered a dial, and is not accused before this time
	reprieves     int       // number of such reprieves since the newest proof of life
	undialableIn  time.Time // start of the latest sweep whose probe failed although it was alive: see isUndialable
	accusedAt     time.Time // when this node last added it to its accusations
	unlisted      bool      // this node would accuse it, but the accusation list is full
	separated     bool      // it became suspect as a neighbour, or this node accuses it: see checkMissedAnchor

	report       *report       // the latest accusation of it by a read-only member; may be nil
	verification *verification // the latest check of other members' accusations; may be nil

	firstSeen    time.Time    // when it was first seen
	accuses      []Accusation // its published accusations
	strikesSince time.Time    // start of the window in which strikes are counted
	strikes      int          // number of its premature accusations in that window
	ignoredUntil time.Time    // its accusations are ignored until this time
	countsFrom   time.Time    // it was dead, and does not count towards a quorum before this time: see fromPartition

	seenAlive    bool   // this process has had a recent digest of it, or a beat directly from it
	reportedBeat uint32 // Arrival.Beat of its newest digest

	reading clockReading
	clock   clock
	refuter wire.ID
	refuted time.Time
	history []Transition
}

func (m *member) proof() Proof {
	return Proof{m.digest.Generation, m.digest.Version, m.verifier.index}
}

const (
	// ClockLeap is the change in a neighbour's clock offset that is treated as a clock step rather than as delay. It
	// exceeds the transit time of a beat. For a backward step the threshold is one beat interval more.
	ClockLeap = 2 * time.Second
	// clockDecay is how much the estimate decreases with each beat, so that it follows a slow clock. That is 1.4 ms per
	// second at the default interval, whereas a poor crystal loses 0.1 ms.
	clockDecay = time.Millisecond

	maxT0     = 1 << 48                    // in ms: the year 10889, which time.Time can hold
	maxOffset = 100 * 365 * 24 * time.Hour // largest offset reported; the difference of two fits in a time.Duration
)

// clock estimates how far a neighbour's wall clock is ahead of this node's. It is used only for display.
//
// A beat is sent at its due time by the owner's clock, so each arrival measures the offset minus the transit time. The
// largest sample is the best estimate, and is too low by the shortest transit time. An owner schedules its beats on a
// monotonic clock, starting from the wall time at which the chain began, and starts a new chain when its wall clock is
// stepped.
//
// The first beat is not a reliable sample: it is sent when the stream opens, up to one interval after it was due.
type clock struct {
	offset time.Duration
	heard  bool
	known  bool
}

// arrived records that beat k of d's chain arrived directly from its owner at now.
func (c *clock) arrived(d *wire.Digest, k uint32, now time.Time) {
	if d.BeatT0 == 0 || d.BeatT0 > maxT0 {
		return
	}
	due := time.UnixMilli(int64(d.BeatT0)).Add(time.Duration(k) * d.BeatInterval)
	shown := min(max(due.Sub(now), -maxOffset), maxOffset)
	first := !c.heard
	c.heard, c.known = true, !first
	if leap := shown - c.offset; first || leap > ClockLeap || leap < -ClockLeap-d.BeatInterval {
		c.offset = shown
		return
	}
	c.offset = max(shown, c.offset-clockDecay)
}
