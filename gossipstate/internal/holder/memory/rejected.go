package memory

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file remembers the copies that did not fit, and decides when to request them again.

const (
	// maxRejected is how many rejected copies are remembered. Peers send any others again.
	maxRejected = 1024
	// RejectedFor is how long a rejected copy is not requested again, unless it changes or fits in the meantime. The time
	// starts again if peers still offer the same copy. Guess.
	RejectedFor = 5 * time.Minute
	// LackingFor is how long a copy is reported as lacking after its last rejection, unless it is a member's and
	// still does not fit; see isAbandoned.
	LackingFor = 3 * RejectedFor
	// maxSources is how many peers are remembered for each lacking copy. Guess.
	maxSources = 8
	// offersWithin is how long after a rejection the other peers that have the copy take to offer it. Guess: a few syncs.
	offersWithin = 10 * time.Second
	// changedRetry is the delay before a rejected copy is requested again because its owner has changed it. It may be smaller now.
	// The delay doubles each time, up to RejectedFor. Guess.
	changedRetry = 5 * time.Second
)

// lackingCopy is a copy that this node lacks because its memory budget is full.
type lackingCopy struct {
	digest  gossipstate.Digest // the newest one that was rejected
	sources []wire.ID          // the peers that have offered it, and its owner; the latest first
	at      time.Time
	seen    time.Time     // when a peer last showed that it has the copy
	retry   time.Duration // see changedRetry
	evicted bool          // it was held, and made space for another
	proven  bool          // the owner is trusted or established; it stays set if the owner stops
}

// offeredBy records that peer has the copy now.
func (c *lackingCopy) offeredBy(peer wire.ID, now time.Time) {
	c.sources = slices.Insert(without(c.sources, peer), 0, peer)
	c.sources, c.seen = c.sources[:min(len(c.sources), maxSources)], now
}

func without(peers []wire.ID, peer wire.ID) []wire.ID {
	return slices.DeleteFunc(slices.Clone(peers), func(p wire.ID) bool { return p == peer })
}

// source returns the running peer that has offered c last.
func (m *Budget) source(c *lackingCopy) (peer wire.ID, found bool) {
	if i := slices.IndexFunc(c.sources, m.node.Runs); i >= 0 {
		return c.sources[i], true
	}
	return wire.ID{}, false
}

// rejectedFor stays well below ForgetAfter. A rejection keeps syncs from finding other versions of the copy, so it must end
// before isAbandoned concludes that no peer has one.
func (m *Budget) rejectedFor() time.Duration { return min(RejectedFor, m.ForgetAfter/4) }

// Reject records that the copy under d, which the peer from has offered, does not fit. evicted is set if the node has held it until
// now. The copy does not count as lacking if its owner's share of those records is used up.
func (m *Budget) Reject(topic string, d *gossipstate.Digest, from wire.ID, evicted bool, now time.Time) {
	key := policy.Key{Topic: topic, Owner: d.Owner}
	m.rejected.add(topic, d, now.Add(m.rejectedFor()))
	old, known := m.lacking[key]
	if known && d.Compare(&old.digest) < 0 {
		m.noteOffer(key, from, now)
		return
	}
	established := m.node.Established(d.Owner)
	if known || len(m.lacking) < policy.Share(established, maxRejected) {
		m.exceeded = true
		m.lacking[key] = lackingCopy{
			digest: *d, sources: old.sources, at: now, evicted: evicted,
			retry: max(old.retry, changedRetry), proven: old.proven || m.Trusted || established,
		}
		if !m.Follower { // a relay may lack what it has passed on, and only a member finds out whether the owner runs
			m.noteOffer(key, d.Owner, now)
		}
		m.noteOffer(key, from, now)
	}
}

// Rejects reports whether syncs must not request a copy for now.
func (m *Budget) Rejects(topic string, owner wire.ID) bool { return m.rejected.has(topic, owner) }

// RejectsAny reports whether there is any such copy.
func (m *Budget) RejectsAny() bool { return len(m.rejected) > 0 }

// Exceeded reports whether the node lacks copies because they do not fit.
func (m *Budget) Exceeded() bool { return m.exceeded }

// Overwhelmed reports whether the node lacks so many copies that some may not have been recorded.
func (m *Budget) Overwhelmed() bool { return len(m.lacking) >= maxRejected/2 }

// Lacks reports whether the node lacks state of a topic, and whether more than a flood is the cause. A lacking copy on members
// affects every topic, since only members' keys are accepted.
func (m *Budget) Lacks(topic string) (lacks, proven bool) {
	for key, c := range m.lacking {
		if key.Topic == wire.Members || key.Topic == topic {
			lacks, proven = true, proven || c.proven
		}
	}
	return lacks, proven
}

// LackingOwners lists the owners of the lacking copies, the longest-lived first. unwanted reports whether the node would now refuse
// a copy for another reason.
func (m *Budget) LackingOwners(unwanted func(topic string, d *gossipstate.Digest) bool, now time.Time) (owners []wire.ID) {
	m.pruneLacking(unwanted, now)
	for _, key := range m.lackingByAge() {
		owners = append(owners, key.Owner)
	}
	return slices.Compact(owners)
}

// ExpireRejected lets syncs request the copies whose rejection has run out. It first passes those that peers still offer unchanged
// to decide, which saves the transfer if it rejects them again.
func (m *Budget) ExpireRejected(decide func(Request, *gossipstate.Digest), now time.Time) {
	for _, key := range m.lackingByAge() {
		if r, c := m.rejected[key], m.lacking[key]; r.offered && now.After(r.until) {
			from, _ := m.source(&c)
			decide(Request{key, from}, &c.digest)
			if again, lacking := m.lacking[key]; lacking { // no peer has sent it this time
				again.sources, again.seen = c.sources, c.seen
				m.lacking[key] = again
			}
		}
	}
	maps.DeleteFunc(m.rejected, func(_ policy.Key, c rejectedCopy) bool { return now.After(c.until) })
}

// pruneLacking removes the lacking copies that have arrived or expired, those that are now unwanted for another reason, and
// those that it cannot get. The node is then like any other that has not received them.
func (m *Budget) pruneLacking(unwanted func(string, *gossipstate.Digest) bool, now time.Time) {
	maps.DeleteFunc(m.lacking, func(key policy.Key, c lackingCopy) bool {
		tt := m.topic(key.Topic)
		switch {
		case Covers(tt.State, &c.digest):
			delete(m.rejected, key)
			return true
		case c.evicted && now.Sub(c.at) < m.rejectedFor(): // its owner is in quarantine only until its next proof of life
			return false
		case unwanted(key.Topic, &c.digest):
			delete(m.rejected, key) // its owner may be admitted again
			return true
		case m.isAbandoned(&c, now):
			delete(m.rejected, key)
			return true
		case m.isUnobtainable(tt, &c, now):
			delete(m.rejected, key)
			return true
		case m.node.IsMember(key.Owner) && !m.Fits(key.Topic, &c.digest):
			return false
		}
		return now.Sub(c.at) > LackingFor
	})
	m.exceeded = len(m.lacking) > 0
}

// isUnobtainable reports whether c has gone with the peers that offered it. A silent peer may be running behind a partition, so
// the node waits for it, unless it could not take the copy even if it were empty.
func (m *Budget) isUnobtainable(tt *topic, c *lackingCopy, now time.Time) bool {
	switch {
	case slices.ContainsFunc(c.sources, m.node.Runs):
		return false
	case now.Sub(c.at) < offersWithin:
		return false
	case m.excludes(tt, &c.digest):
		return true
	case !m.node.IsMember(c.digest.Owner): // nothing shows whether it runs, but a flood must not keep the node waiting
		return !c.proven && m.Fits(tt.Name, &c.digest)
	}
	return !slices.ContainsFunc(c.sources, m.node.Silent)
}

// isAbandoned reports whether all nodes that have c have been away for ForgetAfter. Its owner may still be a member:
// it may have lost c with its disk, and a trusted network keeps a gone owner whose keys no node can adopt.
func (m *Budget) isAbandoned(c *lackingCopy, now time.Time) bool {
	if now.Sub(c.seen) <= m.ForgetAfter {
		return false
	}
	owner := c.digest.Owner
	if !m.node.IsMember(owner) || m.node.Table.Status(owner) == liveness.Alive {
		return true
	}
	return slices.Contains(m.node.Table.ForgetCandidates(now), owner)
}

// noteOffer records that peer has a lacking copy.
func (m *Budget) noteOffer(key policy.Key, peer wire.ID, now time.Time) {
	if c, lacking := m.lacking[key]; lacking {
		c.offeredBy(peer, now)
		m.lacking[key] = c
	}
}

// NoteNotOffered records that peer has answered a request for a copy with nothing. It reports whether the copy is lacking and the peer
// had offered it.
func (m *Budget) NoteNotOffered(key policy.Key, peer wire.ID) (hadOffered bool) {
	c := m.lacking[key]
	if !slices.Contains(c.sources, peer) {
		return false
	}
	c.sources = without(c.sources, peer)
	m.lacking[key] = c
	return true
}

// NoteAgrees records that peer has the same copies of a topic as this node, and so none of the lacking ones.
func (m *Budget) NoteAgrees(topic string, peer wire.ID) {
	for key := range m.lacking {
		if key.Topic == topic {
			m.NoteNotOffered(key, peer)
		}
	}
}

// Request is a copy to pull, and the peer that offered it.
type Request struct {
	policy.Key
	From wire.ID
}

// TakeFitting ends the rejection of as many lacking copies as fit now, those of the longest-lived owners first, and returns
// those that a running peer offers. They are lacking, and are returned again, until they have arrived.
func (m *Budget) TakeFitting() (requests []Request) {
	free := m.Limit
	for _, key := range m.lackingByAge() {
		c, tt := m.lacking[key], m.topic(key.Topic)
		from, isOffered := m.source(&c)
		if !isOffered || m.excludes(tt, &c.digest) {
			continue
		}
		if growth := max(0, tt.State.Growth(&c.digest)); m.footprintAgainst(tt)+growth <= free {
			free -= growth
			delete(m.rejected, key)
			requests = append(requests, Request{key, from})
		}
	}
	return requests
}

// RetryChanged lets a sync request rejected copies again if the peer offers a newer version than the one that was rejected. Rumors
// announce the size of each new version, but a node can miss them.
func (m *Budget) RetryChanged(topic string, peer wire.ID, offered []wire.Item, now time.Time) {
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
		c.offeredBy(peer, now)
		m.lacking[key] = c
	}
}

// lackingByAge lists the lacking copies, those of the longest-lived owners first.
func (m *Budget) lackingByAge() []policy.Key {
	return slices.SortedFunc(maps.Keys(m.lacking), func(a, b policy.Key) int {
		return cmp.Or(cmp.Compare(m.node.Table.Lived(b.Owner), m.node.Table.Lived(a.Owner)), a.Owner.Compare(b.Owner), cmp.Compare(a.Topic, b.Topic))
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

// FilterHashes removes the hashes of rejected copies, as k computes them, and marks those as offered by peer. hashes are
// all that only the peer has, so it no longer counts as a source of the other rejected copies. It modifies hashes.
func (m *Budget) FilterHashes(topic string, peer wire.ID, k *reconcile.Sketch, hashes []uint64, now time.Time) []uint64 {
	keys := map[uint64]policy.Key{}
	for key, c := range m.rejected {
		if key.Topic != topic {
			continue
		}
		keys[k.Hash(&c.item)] = key
		if peer != key.Owner { // which may have a later version
			m.NoteNotOffered(key, peer)
		}
	}
	return slices.DeleteFunc(hashes, func(hash uint64) bool {
		c, rejected := m.rejected[keys[hash]]
		if rejected {
			c.offered = true
			m.rejected[keys[hash]] = c
			m.noteOffer(keys[hash], peer, now)
		}
		return rejected
	})
}
