// This file holds the member table: its state, the handling of digests, forgetting members, and queries.

package liveness

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var (
	// errFull means that the table already holds MaxMembers members.
	errFull = errors.New("liveness: member table is full")
	// errClockwork means that a digest has an invalid beat schedule: its beat interval or chain length is out of range,
	// or its number of anchors does not match its number of strands.
	errClockwork = errors.New("liveness: beat schedule out of range")
)

// Table is one node's view of the members of a network. The zero Table is not usable, and a Table is not safe for
// concurrent use.
//
// The now arguments should never decrease; an earlier time is treated as the latest one seen. Call Tick within about
// 100 ms of Due, and in any case at intervals well below the pause threshold, which is 1.5 BeatInterval clamped to
// 300..1050 ms. A longer gap between two inputs means that this process was paused and could receive nothing. The table
// then shifts every member's silence and all deadlines by the gap, so that a node that resumes accuses no member
// because of its own pause.
//
// Besides passing in what it receives, the caller must do the following:
//   - At Due, call SetGrace and Tick. Then publish the list from Suspects if it has changed, send the Probes, and sign a
//     digest if MustSign returns true.
//   - With each of its own beats, send a frame to every neighbour. Do so sooner for a neighbour for which Urgent
//     returns true.
type Table struct {
	cfg         Config
	self        wire.ID
	members     map[wire.ID]*member
	order       []*member          // all members, sorted by owner
	names       map[uint32]*member // by anchor name, linked through nextNamed
	sources     map[wire.ID]source
	counts      [statuses]int // members by status
	period      time.Duration // the background period for these counts
	pending     []pendingBeat // beats that could not be verified yet, oldest first
	timers      timerHeap     // all members, by the time of their next check
	timersStale bool          // the heap must be rebuilt, because many checks may be due sooner
	checkBuf    []*member     // scratch buffer of Tick
	forgetAt    time.Time     // no member can be forgotten before this time
	counters    Counters
	last        time.Time     // time of the latest input
	ticked      time.Time     // time of the latest Tick
	grace       time.Duration // see SetGrace

	started      time.Time // when the table was created
	joined       time.Time // when it got its first neighbour, or regained neighbours after a partition; zero before
	lastRecovery recovery  // the last neighbour that came back: see recordRecovery
	backlog      time.Time // when the bucket of late digests is empty: see recordLateDigest
	anchored     time.Time // when this node last replaced its chain; zero if it never has
	synced       bool      // Synced has been called
	anchorOwed   bool      // members that missed the new anchor are reachable again

	suspicions   map[wire.ID]*suspicion // by accused owner, member or not
	jitterWindow time.Duration          // the window over which initial accusations are spread: see jitter
	accused      []wire.ID              // the members that this node accuses, oldest accusation first
	unlisted     int                    // live members that it would also accuse if the list had space
	published    []Accusation           // the list in this node's state
	list         []Accusation           // accused with their proofs, as of the last call of Suspects
	listDirty    bool                   // list is out of date
	publishBy    time.Time              // deadline for publishing list; zero if it is published
	probes       []Probe                // not yet returned by Probes
	checks       *rate.Limiter          // limits the dials that verify reported refusals: see checkPort
	nextSignAt   time.Time              // MustSign returns false until this time

	sweep    sweep
	readOnly map[wire.ID]bool // see SetReadOnly

	urgents    []urgent // at most wire.MaxFrameBeats
	urgentSeq  uint64
	urgentSent bool    // every neighbour has been sent all urgent beats
	credit     float64 // bytes that may be relayed
	refilledAt time.Time
	relayQueue []*member  // members with a beat to relay
	cooldowns  []cooldown // members relayed within the background period, or slightly earlier; oldest first
	dueAt      time.Time
	dueList    []*member // the newest entries of relayQueue, newest first, as of dueAt
}

// Counters holds event counts since New. Each digest is counted in exactly one of the Digests fields, and each beat in
// exactly one of the Beats fields.
type Counters struct {
	DigestsNewer     uint64 // newer than the stored digest, or the first of its owner
	DigestsStale     uint64
	DigestsFull      uint64 // rejected with errFull
	DigestsClockwork uint64 // rejected with errClockwork (invalid beat schedule)

	BeatsFresh      uint64
	BeatsStale      uint64
	BeatsUnknown    uint64 // no known digest carries the anchor
	BeatsForged     uint64 // rejected with errForged
	BeatsOverBudget uint64 // not verified because the source was out of hash budget

	Hashes         uint64 // hashes spent on verifying beats
	NamesCrowded   uint64 // chains whose beats are accepted only from their owner, because MaxSharing others use the anchor name
	SourcesFull    uint64 // neighbours not tracked because MaxSources was reached
	BeatsRelayed   uint64
	Slept          uint64 // pauses of this process that were not counted as members' silence
	Suspected      uint64 // members that became suspect
	Died           uint64 // members that became dead
	Departed       uint64 // members that left
	Refuted        uint64 // suspicions and deaths ended by a newer proof of life of the same generation; mostly false positives
	Resurrected    uint64 // the deaths among Refuted
	Restarted      uint64 // members that returned with a higher generation
	Forgotten      uint64
	RedialsIgnored uint64 // failed redials of a neighbour that had reconnected or was not directly monitored

	Accusations      uint64 // accusations recorded, from all accusers
	AccusationsEarly uint64 // premature accusations: refuted by one of the next beats, so the accused had not been silent
	AccusationsFalse uint64 // accusations with an invalid preimage
	AccusationsFull  uint64 // own accusations not made because the list was full; may count the same one on every Tick
	AccusersIgnored  uint64 // times that an accuser was ignored for Probation after too many premature accusations
	AccusersUnknown  uint64 // lists received from non-members
	Probes           uint64
	ProbesFull       uint64 // probes postponed because MaxProbes were queued, or by the rate limit on verifying refusals
	SignedToRefute   uint64 // times that MustSign returned true
	UrgentDropped    uint64 // refutations not sent to all neighbours immediately, because too many were queued
}

// New returns an empty table for the node self. It fails if Config.Validate does.
func New(cfg Config, self wire.ID, now time.Time) (*Table, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Table{
		cfg:          cfg,
		self:         self,
		members:      map[wire.ID]*member{},
		names:        map[uint32]*member{},
		sources:      map[wire.ID]source{},
		suspicions:   map[wire.ID]*suspicion{},
		period:       cfg.backgroundPeriod(0),
		ticked:       now,
		last:         now,
		started:      now,
		backlog:      now,
		refilledAt:   now,
		jitterWindow: jitterMin,
		checks:       rate.NewLimiter(checkRate, checkBurst),
	}, nil
}

// Arrival describes how a digest was received.
type Arrival struct {
	// Heard is when the owner was last known to be alive, for Member.Heard and ForgetCandidates. It is now for a digest
	// from a rumor, now minus the reported age for one from a sync, the stored timestamp for one from disk, and zero if
	// unknown. A time in the future is treated as now.
	Heard time.Time
	// Way is optional human-readable text, used only for an owner's first digest. For example, "in a sync with n2"
	// yields the reason "first seen in a sync with n2".
	Way string
	// Beat is the index of the owner's newest beat according to the sender, or 0. It need not be verified, and is not a proof
	// of life.
	Beat uint32
	// Death is the owner's entry in the Deaths of an earlier process, if any. If it names the owner's first digest, the owner
	// starts as dead.
	Death Accusation
}

// Digest processes an owner's digest in the topic "members", after its signature has been verified and the state engine
// has applied it. Pass this node's own digests too: they make it a member, which is never judged by its silence. A
// digest that is not newer than the stored one changes nothing. A newer one is a newer proof of life, whatever its
// source.
//
// The errors are errFull and errClockwork. Both leave the table unchanged.
func (t *Table) Digest(d wire.Digest, a Arrival, now time.Time) ([]Transition, error) {
	now = t.observe(now)
	all, err := t.digest(d, a, now)
	if m := t.members[d.Owner]; err == nil && len(t.pending) > 0 && m.verifier.length > 0 {
		name := m.digest.BeatAnchor.Name()
		all = append(all, t.retryPending(func(anchor uint32) bool { return anchor == name }, now)...)
	}
	return all, err
}

func (t *Table) digest(d wire.Digest, a Arrival, now time.Time) ([]Transition, error) {
	if err := checkBeatSchedule(&d); err != nil {
		t.counters.DigestsClockwork++
		return nil, err
	}
	m := t.members[d.Owner]
	switch {
	case m == nil && len(t.order) >= MaxMembers:
		t.counters.DigestsFull++
		return nil, errFull
	case m == nil:
		m = t.add(d.Owner, now)
	case d.Compare(&m.digest) <= 0:
		t.counters.DigestsStale++
		return nil, nil
	}
	t.counters.DigestsNewer++
	phi, _ := t.phi(m, now)
	restarted := m.status != 0 && d.Generation > m.digest.Generation
	if restarted {
		t.counters.Restarted++
		m.arrivals, m.separated, m.undialableIn, m.checkAt = nil, false, time.Time{}, time.Time{} // these describe the previous process
	}
	if m.owner == t.self && m.status != 0 && d.BeatAnchor != m.digest.BeatAnchor {
		t.anchored = now
	}
	before := m.proof()
	t.adopt(m, d)
	m.silentSince = now
	t.checkMissedAnchor(m)
	t.proofAdvanced(m, before, now)
	if a.Heard.Before(now) {
		t.recordLateDigest(now)
	} else {
		a.Heard = now
	}
	if a.Heard.After(m.heard) {
		m.heard = a.Heard
	}
	m.seenAlive, m.reportedBeat = m.seenAlive || !a.Heard.Before(t.started), a.Beat
	if a.Beat > 0 || a.Heard.Equal(now) {
		m.readClock(a.Beat, a.Heard)
	}
	switch {
	case d.Status == wire.Leaving:
		return t.setStatus(m, Left, transitionDetails{phi: phi, reason: "said it leaves"}, now), nil
	case m.status == 0 && m.owner != t.self && m.recallDeath(a.Death):
		return t.setStatus(m, Dead, transitionDetails{reason: "was dead when this node last ran", inherited: true}, now), nil
	case m.status == 0:
		return t.setStatus(m, Alive, transitionDetails{reason: strings.TrimSpace("first seen " + a.Way)}, now), nil
	case m.status == Alive:
		return nil, nil
	case restarted:
		return t.setStatus(m, Alive, transitionDetails{phi: phi, reason: "restarted"}, now), nil
	case m.status == Left:
		return t.setStatus(m, Alive, transitionDetails{phi: phi, reason: "announced that it is running again"}, now), nil
	default:
		return t.refute(m, phi, wire.ID{}, fmt.Sprintf("version %d came", d.Version), now), nil
	}
}

func checkBeatSchedule(d *wire.Digest) error {
	if d.BeatAnchor == (wire.Anchor{}) {
		return nil // the owner sends no beats; interval and length are ignored
	}
	if err := d.CheckChain(); err != nil {
		return fmt.Errorf("%w: %w", errClockwork, err)
	}
	return nil
}

func (t *Table) add(owner wire.ID, now time.Time) *member {
	m := &member{owner: owner, firstSeen: now, suspicion: t.suspicions[owner]}
	i, _ := t.find(owner)
	t.order = slices.Insert(t.order, i, m)
	t.members[owner] = m
	t.timers.put(m, now)
	return m
}

func (t *Table) find(owner wire.ID) (int, bool) {
	return slices.BinarySearchFunc(t.order, owner, func(m *member, id wire.ID) int { return m.owner.Compare(id) })
}

// adopt makes d the digest of m. Verified beats remain valid if the chain is the same.
func (t *Table) adopt(m *member, d wire.Digest) {
	sameChain := d.Generation == m.digest.Generation && d.BeatAnchor == m.digest.BeatAnchor &&
		d.BeatLength == m.digest.BeatLength && d.BeatStrands == m.digest.BeatStrands
	if m.arrivals != nil && d.BeatInterval != m.digest.BeatInterval {
		m.arrivals = newArrivals(d.BeatInterval, m.arrivals.last)
	}
	if !sameChain {
		t.unindexAnchor(m)
	}
	m.digest = d
	t.timers.advance(m, time.Time{}) // its interval may be shorter now
	if !sameChain {
		m.verifier, m.seed, m.reading = newVerifier(&d), 0, clockReading{}
		if m.arrivals == nil {
			m.clock = clock{} // the clock may have been stepped, and no direct beat will show it
		}
		t.markRelayed(m)
		t.indexAnchor(m)
	}
}

// Forget removes owner and returns the resulting Transition, or nil if owner was not a member. This node itself is
// never removed. A later digest adds the owner again as a new member, so the caller must filter out old digests.
func (t *Table) Forget(owner wire.ID, now time.Time) []Transition {
	i, found := t.find(owner)
	if !found || owner == t.self {
		return nil
	}
	m := t.order[i]
	was := m.status
	t.unindexAnchor(m)
	t.withdraw(m)
	t.clearUnlisted(m)
	t.forgetAccuser(m)
	t.recount(m.status, 0)
	m.status = 0
	t.order = slices.Delete(t.order, i, i+1)
	t.timers.remove(m)
	t.markRelayed(m)
	delete(t.members, owner)
	t.restoreAccusations(owner)
	t.counters.Forgotten++
	return []Transition{{Owner: owner, From: was, To: Forgotten, At: now}}
}

// Shrink releases the memory of forgotten members. It takes time proportional to the number of remaining members.
func (t *Table) Shrink() {
	t.order, t.pending = slices.Clone(t.order), slices.Clone(t.pending)
	t.members, t.names = maps.Collect(maps.All(t.members)), maps.Collect(maps.All(t.names))
}

// ForgetCandidates returns, sorted by owner, the members that have had no proof of life for ForgetAfter. A member that
// is neither dead nor left is included only if this node has also seen it silent for six intervals. That case is needed
// because a node that joins just as others forget a dead member no longer finds a quorum against it.
func (t *Table) ForgetCandidates(now time.Time) []wire.ID {
	if now.Before(t.forgetAt) {
		return nil
	}
	t.forgetAt = now.Add(t.cfg.ForgetAfter)
	var ids []wire.ID
	for _, m := range t.order {
		if m.owner == t.self {
			continue
		}
		at := t.forgettableAt(m)
		if now.After(at) {
			ids = append(ids, m.owner)
			t.forgetAt = time.Time{} // keep reporting it until it is forgotten
		} else if at.Before(t.forgetAt) {
			t.forgetAt = at
		}
	}
	return ids
}

// forgettableAt returns the time after which m may be forgotten if it stays silent.
func (t *Table) forgettableAt(m *member) time.Time {
	known := m.heard
	if known.IsZero() {
		known = m.since
	}
	at := known.Add(t.cfg.ForgetAfter)
	if over := m.silentSince.Add(forgetIntervals * t.interval(m)); (m.status == Alive || m.status == Suspect) && over.After(at) {
		return over
	}
	return at
}

// Members returns a snapshot of all members, sorted by owner. It includes this node once its digest has been passed to
// Digest.
func (t *Table) Members(now time.Time) []Member {
	all := slices.AppendSeq(make([]Member, 0, len(t.order)), t.All())
	for i, m := range t.order {
		all[i].Phi, _ = t.phi(m, now)
		all[i].Accusers = t.accusers(m, now)
	}
	return all
}

// All yields what Members returns, without Phi and Accusers, and allocates nothing. The table must not change meanwhile.
func (t *Table) All() iter.Seq[Member] {
	return func(yield func(Member) bool) {
		for _, m := range t.order {
			member := Member{
				Owner:      m.owner,
				Status:     m.status,
				Heard:      m.heard,
				Generation: m.digest.Generation,
				Version:    m.digest.Version,
				BeatIndex:  m.verifier.index,
				Neighbour:  t.sources[m.owner].neighbour,
				Since:      m.since,
				Clock:      m.clock.offset,
				ClockKnown: m.clock.known,
				Refuter:    m.refuter,
				Refuted:    m.refuted,
			}
			if !yield(member) {
				return
			}
		}
	}
}

// Phis returns phi for the members for which it is meaningful: neighbours, and suspect or dead members. While no member
// is suspect or dead, its cost does not depend on the size of the table.
func (t *Table) Phis(now time.Time) map[wire.ID]float64 {
	phis := map[wire.ID]float64{}
	for owner, s := range t.sources {
		if m := t.members[owner]; s.neighbour && m != nil {
			phis[owner], _ = t.phi(m, now)
		}
	}
	if t.counts[Suspect]+t.counts[Dead] == 0 {
		return phis
	}
	for _, m := range t.order {
		if m.status == Suspect || m.status == Dead {
			phis[m.owner], _ = t.phi(m, now)
		}
	}
	return phis
}

// Proof returns the newest known proof of life of owner. ok is false if owner is not in the table.
func (t *Table) Proof(owner wire.ID) (p Proof, ok bool) {
	m := t.members[owner]
	if m == nil {
		return Proof{}, false
	}
	return m.proof(), true
}

// Heard returns when the newest proof of life of owner arrived. It returns zero if none has, or if owner is not in the
// table.
func (t *Table) Heard(owner wire.ID) time.Time {
	if m := t.members[owner]; m != nil {
		return m.heard
	}
	return time.Time{}
}

// Known returns when owner was first seen, or zero if it is not in the table.
func (t *Table) Known(owner wire.ID) time.Time {
	if m := t.members[owner]; m != nil {
		return m.firstSeen
	}
	return time.Time{}
}

// Recall restores the time at which an earlier process first saw the member owner. It does nothing if known is zero or
// later than the time in the table.
func (t *Table) Recall(owner wire.ID, known time.Time) {
	if m := t.members[owner]; m != nil && !known.IsZero() && known.Before(m.firstSeen) {
		m.firstSeen = known
	}
}

// Lived returns for how long this node has seen owner alive: the time from first sight to the newest proof of life. It
// returns 0 if there has been no proof since first sight, or if owner is not in the table.
func (t *Table) Lived(owner wire.ID) time.Duration {
	if m := t.members[owner]; m != nil {
		return max(0, m.heard.Sub(m.firstSeen))
	}
	return 0
}

// Period returns the background period, within which a beat of each indirectly monitored member normally arrives.
func (t *Table) Period() time.Duration { return t.period }

// Status returns the status of owner, or 0 if it is not in the table.
func (t *Table) Status(owner wire.ID) Status {
	if m := t.members[owner]; m != nil {
		return m.status
	}
	return 0
}

// Count returns the number of members with the status s.
func (t *Table) Count(s Status) int { return t.counts[min(s, statuses-1)] }

// Counters returns the current counts.
func (t *Table) Counters() Counters { return t.counters }
