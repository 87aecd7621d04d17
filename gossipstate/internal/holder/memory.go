// This file holds the memory budget, which decides which owners to evict and which updates to reject.
//
// Anyone can create any number of owners. The state of all owners therefore shares Config.MaxMemory, and owners that have been seen
// alive for longer are preferred. A flood of new owners can fill the free memory, but cannot displace those that were there before it.

package holder

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// An eviction frees 1/evictionFraction of the budget more than it must, so that evictions are rare.
	evictionFraction = 16
	// evictionBackoff is the time between a search for owners to evict that found too few and the next search.
	evictionBackoff = time.Second
	// The updates of existing members on the members topic may exceed the budget by 1/reserveFraction of it. A node that rejected them
	// would no longer see that those members are alive. Guess.
	reserveFraction = 16
	// maxReserveUse is the largest footprint with which a member may use that reserve. It is more than a node publishes with the longest
	// description and a full list of accusations.
	maxReserveUse = 16 << 10
	// Silent owners may always take 1/silentFraction of the budget, however little the others take.
	silentFraction = 16
	// minSilence is the shortest time without a proof of life after which an owner counts as silent. It is long enough to hear each of
	// 700 indirectly monitored members once. With more members the time is one background period. A flood lengthens that period too,
	// so a network that is not trusted waits at most for that of silenceMembers, which is ten minutes. Guess.
	minSilence     = 5 * time.Minute
	silenceMembers = 1300

	// maxRejected is how many rejected copies are remembered. Peers send any others again.
	maxRejected = 1024
	// RejectedFor is how long a rejected copy is not requested again, unless it changes or fits in the meantime. The time
	// starts again if peers still offer the same copy. Guess.
	RejectedFor = 5 * time.Minute
	// LackingFor is how long a copy is reported as lacking after its last rejection, unless it is a member's and
	// still does not fit; see isAbandoned.
	LackingFor = 3 * RejectedFor
	// changedRetry is the delay before a rejected copy is requested again because its owner has changed it. It may be smaller now.
	// The delay doubles each time, up to RejectedFor. Guess.
	changedRetry = 5 * time.Second
)

// memoryBudget keeps the state of other owners within Config.MaxMemory.
type memoryBudget struct {
	limit       int           // Config.MaxMemory
	forgetAfter time.Duration // Liveness.ForgetAfter
	follower    bool          // it evicts no owners

	// Until backoffUntil, no eviction is tried for an owner that has lived for backoffLived or less.
	backoffLived time.Duration
	backoffUntil time.Time

	flood    flood
	rejected rejectedCopies             // copies that syncs do not request for now
	lacking  map[policy.Key]lackingCopy // copies that this node reports as lacking; at most maxRejected
	exceeded bool                       // lacking was not empty when it last grew or was pruned

	forgotten uint64 // number of forgotten owners at the last call of shouldShrink
	shrunk    uint64 // the same number when it last returned true
}

// lackingCopy is a copy that this node lacks because its memory budget is full.
type lackingCopy struct {
	digest  gossipstate.Digest // the newest one that was rejected
	from    gossipstate.ID
	at      time.Time
	seen    time.Time     // when a peer last showed that it has the copy
	retry   time.Duration // see changedRetry
	evicted bool          // it was held, and made space for another
	proven  bool          // see Holder.proven; it stays set if the owner stops
}

func newMemoryBudget(cfg *Config) memoryBudget {
	return memoryBudget{
		limit: cfg.MaxMemory, forgetAfter: cfg.Liveness.ForgetAfter, follower: cfg.Follower,
		rejected: rejectedCopies{}, lacking: map[policy.Key]lackingCopy{},
	}
}

// rejectedFor stays well below ForgetAfter. A rejection keeps syncs from finding other versions of the copy, so it must end
// before isAbandoned concludes that no peer has one.
func (m *memoryBudget) rejectedFor() time.Duration { return min(RejectedFor, m.forgetAfter/4) }

// MemoryExceeded reports whether this node lacks copies because they do not fit.
func (h *Holder) MemoryExceeded() bool { return h.memory.exceeded }

// SetMaxMemory replaces the budget, so that a test can fill it with little data.
func (h *Holder) SetMaxMemory(bytes int) { h.memory.limit = bytes }

// Fits reports whether the update with digest d can be applied without any eviction.
func (h *Holder) Fits(tt *Topic, d *gossipstate.Digest) bool {
	return h.footprintAgainst(tt)+tt.State.Growth(d) <= h.memory.limit && !h.memory.excludes(tt, d)
}

// excludes reports whether the copy with digest d is rejected whoever owns it, and whatever is evicted. The parts of a copy
// that exceeds the whole budget cannot be staged, so its transfer would never end.
func (m *memoryBudget) excludes(tt *Topic, d *gossipstate.Digest) bool {
	if tt.Name != wire.Members {
		return gossipstate.Footprint(d) > m.limit
	}
	_, held := tt.State.Item(d.Owner)
	return !held && tt.items.Len() >= wire.MaxOwners
}

// NearlyFull reports whether there is hardly any space for new owners.
func (h *Holder) NearlyFull() bool { return h.memory.nearlyFull(h.footprintAgainst(h.Members())) }

func (m *memoryBudget) nearlyFull(used int) bool { return used > m.limit-m.limit/evictionFraction }

func (m *memoryBudget) occupancy(h *Holder, tt *Topic) policy.Occupancy {
	rejects, nearlyFull := m.rejected.hasTopic(tt.Name), m.nearlyFull(h.footprintAgainst(tt))
	if m.follower || tt.Name == wire.Members {
		nearlyFull = nearlyFull && rejects // new owners are requested until one is recorded as lacking
	}
	return policy.Occupancy{
		Topic: tt.Name, Absent: h.topics[wire.Members].items.Len() - tt.items.Len(),
		NearlyFull: nearlyFull, Rejects: rejects, RejectedFull: len(m.rejected) >= maxRejected,
	}
}

// absentMembers returns up to capacity members of which the topic holds no state, for a sync to request from l by name. byName is
// false if the sync should request them by hash instead.
func (m *memoryBudget) absentMembers(h *Holder, tt *Topic, l *Link, capacity int) (owners []gossipstate.ID, byName bool) {
	if l == nil {
		return nil, false
	}
	cost, byName := m.occupancy(h, tt).AskByName(l.wasted)
	if !byName {
		return nil, false
	}
	l.wasted = max(0, l.wasted-cost)
	for _, item := range h.Members().State.Items() {
		if _, _, held := tt.State.Digest(item.Owner); !held && !m.rejected.has(tt.Name, item.Owner) {
			owners = append(owners, item.Owner)
		}
	}
	return Sample(h.rng, owners, min(capacity, wire.MaxFrameItems/2)), true
}

// reserve reports whether another owner's update with digest d may be applied, and returns the owners to evict first. Only owners that
// have been seen alive for less than half as long as d's owner are evicted, so among equals the one that came first stays.
func (m *memoryBudget) reserve(h *Holder, tt *Topic, d *gossipstate.Digest, now time.Time) (evict []evictionCandidate, ok bool) {
	if m.excludes(tt, d) && !tt.covers(d) {
		return nil, false
	}
	growth := tt.State.Growth(d)
	over := h.footprintAgainst(tt) + growth - m.limit
	if over > 0 && tt.Name == wire.Members && h.IsMember(d.Owner) && gossipstate.Footprint(d) <= maxReserveUse {
		// Neither the copies that are never rejected nor a lowered budget may use up the reserve.
		over = min(over-h.exemptFootprint(), tt.State.Footprint()+growth) - m.limit/reserveFraction
	}
	if growth <= 0 || over <= 0 || h.IsAuthority(d.Owner) {
		return nil, true
	}
	lived := h.Live.Lived(d.Owner)
	if m.follower || lived == 0 || lived <= m.backoffLived && now.Before(m.backoffUntil) {
		return nil, false
	}
	younger := h.evictionCandidates(func(owner gossipstate.ID) bool {
		return h.Live.Lived(owner) < lived/2 && !h.Life.Irreplaceable(owner)
	})
	if totalFootprint(younger) < over {
		m.backoffLived, m.backoffUntil = lived, now.Add(evictionBackoff)
		return nil, false
	}
	return m.free(younger, over+m.limit/evictionFraction, now), true
}

// silentOwners returns the silent owners to evict. An owner is silent if it has not been heard for longer than it was seen alive.
// Without this, a flood of owners would stay for Liveness.ForgetAfter after it has ended.
//
// Silent owners are evicted as far as they take more memory than all others, and more than 1/silentFraction of the budget. After an
// eviction, all silent owners of the same flood are evicted too, because nodes that keep different ones would never converge.
func (m *memoryBudget) silentOwners(h *Holder, now time.Time) []evictionCandidate {
	period := h.Live.Period()
	if members := h.topics[wire.Members].items.Len(); !h.cfg.Trusted && members > silenceMembers {
		period = period * silenceMembers / time.Duration(members)
	}
	silent := h.evictionCandidates(func(owner gossipstate.ID) bool {
		lived := h.Live.Lived(owner)
		unheard := now.Sub(h.Live.Known(owner).Add(lived))
		if heard := h.Live.Heard(owner); m.flood.covers(heard) { // otherwise each node that passes a flood on would restart its wait
			unheard = now.Sub(heard)
		}
		// This node was not listening before its start.
		return min(unheard, now.Sub(h.began)) > max(minSilence, period, lived) && !h.Life.Irreplaceable(owner)
	})
	taken := totalFootprint(silent)
	evict := m.free(silent, taken-max(h.Footprint()-taken, m.limit/silentFraction), now)
	for _, c := range silent[len(evict):] {
		if m.flood.includes(&c) {
			evict = append(evict, c)
		}
	}
	return evict
}

// free returns the shortest prefix of candidates whose eviction frees the given number of bytes, and records it as part of a flood.
func (m *memoryBudget) free(candidates []evictionCandidate, bytes int, now time.Time) []evictionCandidate {
	n := 0
	for ; n < len(candidates) && bytes > 0; n++ {
		bytes -= candidates[n].footprint
		m.flood.extend(candidates[n].known, now, m.forgetAfter)
	}
	return candidates[:n:n]
}

// shouldShrink takes the number of owners forgotten so far. It reports whether to release their memory, which is done once that number
// has stopped growing.
func (m *memoryBudget) shouldShrink(forgotten uint64) bool {
	before := m.forgotten
	m.forgotten = forgotten
	if forgotten == m.shrunk || forgotten != before {
		return false
	}
	m.shrunk = forgotten
	return true
}

// reject records that the copy c does not fit. It is not added to the lacking ones if its owner's share of those is used up.
func (m *memoryBudget) reject(h *Holder, tt *Topic, c lackingCopy) {
	key := tt.Key(c.digest.Owner)
	h.pulls.Drop(key)
	h.noteIncomplete(tt.Name)
	m.rejected.add(tt.Name, &c.digest, c.at.Add(m.rejectedFor()))
	old, known := m.lacking[key]
	if known && c.digest.Compare(&old.digest) < 0 {
		m.setSeen(key, c.at)
		return
	}
	if known || len(m.lacking) < h.share(key.Owner, maxRejected) {
		c.retry = max(old.retry, changedRetry)
		c.seen = c.at
		c.proven = old.proven || h.proven(key.Owner)
		m.lacking[key], m.exceeded = c, true
	}
}

// pruneLacking removes the lacking copies that have arrived or expired, and those that are now unwanted for another reason.
func (m *memoryBudget) pruneLacking(h *Holder, unwanted func(*Topic, *gossipstate.Digest) bool, now time.Time) {
	maps.DeleteFunc(m.lacking, func(key policy.Key, c lackingCopy) bool {
		tt := h.topics[key.Topic]
		switch {
		case tt.covers(&c.digest):
			delete(m.rejected, key)
			return true
		case c.evicted && now.Sub(c.at) < m.rejectedFor(): // its owner is in quarantine only until its next proof of life
			return false
		case unwanted(tt, &c.digest):
			delete(m.rejected, key) // its owner may be admitted again
			return true
		case m.isAbandoned(h, &c, now):
			delete(m.rejected, key)
			return true
		case h.IsMember(key.Owner) && !h.Fits(tt, &c.digest):
			return false
		}
		return now.Sub(c.at) > LackingFor
	})
	m.exceeded = len(m.lacking) > 0
}

// isAbandoned reports whether all nodes that have c have been away for Liveness.ForgetAfter. Its owner may still be a member:
// it may have lost c with its disk, and a trusted network keeps a gone owner whose keys nobody can adopt.
func (m *memoryBudget) isAbandoned(h *Holder, c *lackingCopy, now time.Time) bool {
	if now.Sub(c.seen) <= m.forgetAfter {
		return false
	}
	owner := c.digest.Owner
	if !h.IsMember(owner) || h.Live.Status(owner) == liveness.Alive {
		return true
	}
	return slices.Contains(h.Live.ForgetCandidates(now), owner)
}

// setSeen records when a peer last had a lacking copy.
func (m *memoryBudget) setSeen(key policy.Key, at time.Time) {
	if c, lacking := m.lacking[key]; lacking {
		c.seen = at
		m.lacking[key] = c
	}
}

// copyRequest is a copy to pull, and the peer that offered it.
type copyRequest struct {
	policy.Key
	from gossipstate.ID
}

// takeFitting ends the rejection of as many lacking copies as fit now, those of the longest-lived owners first, and returns
// them. They are lacking until they have arrived.
func (m *memoryBudget) takeFitting(h *Holder) (requests []copyRequest) {
	free := m.limit
	for _, key := range m.lackingByAge(h) {
		c, tt := m.lacking[key], h.topics[key.Topic]
		if !m.rejected.has(key.Topic, key.Owner) || m.excludes(tt, &c.digest) {
			continue
		}
		if growth := max(0, tt.State.Growth(&c.digest)); h.footprintAgainst(tt)+growth <= free {
			free -= growth
			delete(m.rejected, key)
			requests = append(requests, copyRequest{key, c.from})
		}
	}
	return requests
}

// expireRejected lets syncs request the copies whose rejection has run out. For one that peers still offer unchanged, it
// first decides again by the digest, which saves the transfer.
func (h *Holder) expireRejected(now time.Time) {
	m := &h.memory
	for _, key := range m.lackingByAge(h) {
		if r, c := m.rejected[key], m.lacking[key]; r.offered && now.After(r.until) {
			h.reserveMemory(h.topics[key.Topic], &c.digest, Arrival{From: c.from}, now)
			m.setSeen(key, c.seen) // no peer has sent it this time
		}
	}
	maps.DeleteFunc(m.rejected, func(_ policy.Key, c rejectedCopy) bool { return now.After(c.until) })
}

// retryChanged lets a sync request rejected copies again if the peer offers a newer version than the one that was rejected. Rumors
// announce the size of each new version, but a node can miss them.
func (m *memoryBudget) retryChanged(topic string, offered []wire.Item, now time.Time) {
	for _, item := range offered {
		key := policy.Key{Topic: topic, Owner: item.Owner}
		c, lacking := m.lacking[key]
		order := cmp.Or(cmp.Compare(item.Generation, c.digest.Generation), cmp.Compare(item.Version, c.digest.Version))
		if !lacking || order < 0 {
			continue
		}
		if order > 0 && now.Sub(c.at) >= c.retry {
			c.retry = min(2*c.retry, m.rejectedFor())
			delete(m.rejected, key)
		}
		c.seen = now
		m.lacking[key] = c
	}
}

// lackingByAge lists the lacking copies, those of the longest-lived owners first.
func (m *memoryBudget) lackingByAge(h *Holder) []policy.Key {
	return slices.SortedFunc(maps.Keys(m.lacking), func(a, b policy.Key) int {
		return cmp.Or(cmp.Compare(h.Live.Lived(b.Owner), h.Live.Lived(a.Owner)), a.Owner.Compare(b.Owner), cmp.Compare(a.Topic, b.Topic))
	})
}

// rejectedCopies are copies that did not fit and are not requested for a while. Otherwise every peer would send them in every sync.
type rejectedCopies map[policy.Key]rejectedCopy

type rejectedCopy struct {
	item    wire.Item
	until   time.Time
	offered bool // a peer has offered item since the rejection
}

func (r rejectedCopies) add(topic string, d *gossipstate.Digest, until time.Time) {
	if len(r) < maxRejected || r.has(topic, d.Owner) {
		r[policy.Key{Topic: topic, Owner: d.Owner}] = rejectedCopy{item: d.Item(), until: until}
	}
}

func (r rejectedCopies) has(topic string, owner gossipstate.ID) bool {
	_, ok := r[policy.Key{Topic: topic, Owner: owner}]
	return ok
}

func (r rejectedCopies) hasTopic(topic string) bool {
	for key := range r {
		if key.Topic == topic {
			return true
		}
	}
	return false
}

// filterWants removes the wants for rejected copies. It modifies wants.
func (r rejectedCopies) filterWants(topic string, wants []wire.Want) []wire.Want {
	return slices.DeleteFunc(wants, func(w wire.Want) bool { return r.has(topic, w.Owner) })
}

// filterHashes removes the hashes of rejected copies, as k computes them, and marks those as offered. It modifies hashes.
func (m *memoryBudget) filterHashes(topic string, k *reconcile.Sketch, hashes []uint64, now time.Time) []uint64 {
	keys := map[uint64]policy.Key{}
	for key, c := range m.rejected {
		if key.Topic == topic {
			keys[k.Hash(&c.item)] = key
		}
	}
	return slices.DeleteFunc(hashes, func(hash uint64) bool {
		c, rejected := m.rejected[keys[hash]]
		if rejected {
			c.offered = true
			m.rejected[keys[hash]] = c
			m.setSeen(keys[hash], now)
		}
		return rejected
	})
}

// flood is the period from the arrival of the first evicted owner to the latest eviction.
type flood struct{ from, to time.Time }

// extend records the eviction of an owner that was first seen at known. The time at which it was last heard is not used, because peers
// can lie about it. The period starts a little earlier, since other owners of the flood may have come first.
func (f *flood) extend(known, now time.Time, forgetAfter time.Duration) {
	from := known.Add(-minSilence)
	if from.Before(f.from) || now.Sub(f.to) > forgetAfter { // the owners of an earlier flood have been forgotten by now
		f.from = from
	}
	f.to = now
}

// includes reports whether c arrived during the flood, or later from a peer that heard it during the flood.
func (f *flood) includes(c *evictionCandidate) bool {
	return f.covers(c.known) || c.heard.Before(c.known) && f.covers(c.heard)
}

func (f *flood) covers(at time.Time) bool {
	return !at.IsZero() && !at.Before(f.from) && !at.After(f.to)
}

// evictionCandidate is an owner other than this node or an authority.
type evictionCandidate struct {
	owner     gossipstate.ID
	known     time.Time     // when this node first saw it
	heard     time.Time     // its newest known proof of life
	lived     time.Duration // the time between the two
	footprint int           // of its state on all topics
}

// evictionCandidates returns the candidates for which match is true, the shortest-lived first.
func (h *Holder) evictionCandidates(match func(gossipstate.ID) bool) []evictionCandidate {
	var all []evictionCandidate
	for _, item := range h.Members().State.Items() {
		if item.Owner == h.Self || h.IsAuthority(item.Owner) || !match(item.Owner) {
			continue
		}
		all = append(all, evictionCandidate{
			owner: item.Owner, known: h.Live.Known(item.Owner), heard: h.Live.Heard(item.Owner), lived: h.Live.Lived(item.Owner),
			footprint: h.footprintOf(item.Owner),
		})
	}
	slices.SortStableFunc(all, func(a, b evictionCandidate) int { return cmp.Compare(a.lived, b.lived) })
	return all
}

func totalFootprint(candidates []evictionCandidate) (bytes int) {
	for i := range candidates {
		bytes += candidates[i].footprint
	}
	return bytes
}

// covers reports whether the copy of d's owner is at least as new as d.
func (tt *Topic) covers(d *gossipstate.Digest) bool {
	held, _, ok := tt.State.Digest(d.Owner)
	return ok && held.Compare(d) >= 0
}

// reserveMemory reports whether another owner's update with digest d may be applied. It evicts owners to make space, or records the
// rejection.
func (h *Holder) reserveMemory(tt *Topic, d *gossipstate.Digest, a Arrival, now time.Time) bool {
	if evict, ok := h.memory.reserve(h, tt, d, now); ok {
		for _, c := range evict {
			h.rejectEvicted(c.owner, now)
		}
		h.evict(evict)
		return true
	}
	h.count(countDropped, "replica_full")
	if h.cfg.Tracer != nil {
		h.cfg.Tracer.Rejected(tt, d)
	}
	if a.Cause != CauseImport && !tt.covers(d) { // an import reports the rejection to its caller
		h.memory.reject(h, tt, lackingCopy{digest: *d, from: a.From, at: now})
	}
	return false
}

// rejectEvicted records the copies of an owner that is about to be evicted as lacking, unless it is gone.
func (h *Holder) rejectEvicted(owner gossipstate.ID, now time.Time) {
	for _, tt := range h.UserTopics() {
		if d, _, held := tt.State.Digest(owner); held && !IsGone(h.Live.Status(owner)) {
			h.count(countDropped, "replica_full")
			h.memory.reject(h, tt, lackingCopy{digest: d, from: owner, at: now, evicted: true})
		}
	}
}

// evict forgets owners early.
func (h *Holder) evict(owners []evictionCandidate) {
	now := h.env.Now()
	for _, c := range owners {
		h.Life.Evict(c.owner, now)
		h.runLifetime(now)
		h.count(countForget, "no_room")
	}
}

// shrink releases the memory of forgotten owners. Go maps do not shrink by themselves.
func (h *Holder) shrink() {
	if !h.memory.shouldShrink(h.Live.Counters().Forgotten) {
		return
	}
	h.Live.Shrink()
	h.Admission.Shrink()
	h.Disk.Shrink()
	for _, tt := range h.all {
		tt.State.Shrink()
		tt.items.Shrink()
		tt.compactEvidence()
	}
}

// Footprint estimates how much memory the copies and pins of all topics take, in bytes.
func (h *Holder) Footprint() int {
	sum := 0
	for _, tt := range h.all {
		sum += tt.State.Footprint() + h.Life.PinFootprint(tt.Name)
	}
	return sum
}

// footprintAgainst returns the part of the footprint that limits updates on tt. Pins end only once the node holds all that a peer
// has on their topic and on members, so they must not keep those updates out.
func (h *Holder) footprintAgainst(tt *Topic) int {
	if tt.Name != wire.Members && h.Life.PinFootprint(tt.Name) == 0 {
		return h.Footprint()
	}
	sum := 0
	for _, other := range h.all {
		sum += other.State.Footprint()
	}
	return sum
}

// footprintOf returns one owner's part of the footprint.
func (h *Holder) footprintOf(owner gossipstate.ID) int {
	sum := 0
	for _, tt := range h.all {
		if d, _, held := tt.State.Digest(owner); held {
			sum += gossipstate.Footprint(&d)
		}
	}
	return sum
}

// exemptFootprint returns the part of the footprint that the budget does not limit: that of this node and the authorities.
func (h *Holder) exemptFootprint() int {
	sum := h.footprintOf(h.Self)
	if h.access.list == nil {
		return sum
	}
	for _, id := range h.access.list.Authorities() {
		if id != h.Self {
			sum += h.footprintOf(id)
		}
	}
	return sum
}

// Capacity returns how many new owners the topic would admit now.
func (h *Holder) Capacity(tt *Topic, now time.Time) int {
	return h.Admission.Capacity(h.memory.occupancy(h, tt), now)
}
