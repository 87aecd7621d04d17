package memory

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file chooses the owners to evict.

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
	// maxRelayDelay limits how much of an owner's life a lying peer can pass off as relay delay. It is that background period.
	maxRelayDelay = 10 * time.Minute
)

// Reserve reports whether another owner's update with digest d may be applied, and returns the owners to evict first. Only owners that
// have been seen alive for less than half as long as d's owner are evicted, so among equals the one that came first stays.
func (m *Budget) Reserve(name string, d *gossipstate.Digest, now time.Time) (evict []wire.ID, ok bool) {
	tt := m.topic(name)
	if m.excludes(tt, d) && !Covers(tt.State, d) {
		return nil, false
	}
	growth := tt.State.Growth(d)
	over := m.footprintAgainst(tt) + growth - m.Limit
	if over > 0 && tt.Name == wire.Members && m.node.IsMember(d.Owner) && gossipstate.Footprint(d) <= maxReserveUse {
		// Neither the copies that are never rejected nor a lowered budget may use up the reserve.
		over = min(over-m.exemptFootprint(), tt.State.Footprint()+growth) - m.Limit/reserveFraction
	}
	if growth <= 0 || over <= 0 || m.isAuthority(d.Owner) {
		return nil, true
	}
	lived := m.node.Table.Lived(d.Owner)
	backsOff := lived <= m.backoffLived && now.Before(m.backoffUntil)
	if m.Follower || lived == 0 || backsOff {
		return nil, false
	}
	younger := m.candidates(func(owner gossipstate.ID) bool {
		return m.node.Table.Lived(owner) < lived/2 && !m.node.Irreplaceable(owner)
	})
	if totalFootprint(younger) < over {
		m.backoffLived, m.backoffUntil = lived, now.Add(evictionBackoff)
		return nil, false
	}
	return m.free(younger, over+m.Limit/evictionFraction, now), true
}

// SilentOwners returns the silent owners to evict. An owner is silent if it has not been heard for longer than it was seen alive.
// Without this, a flood of owners would stay for Liveness.ForgetAfter after it has ended.
//
// Silent owners are evicted as far as they take more memory than the owners that are not silent, and more than 1/silentFraction of
// the budget. Those on which shared keys depend stay, and count on neither side. After an eviction, all silent owners of the same
// flood are evicted too, because nodes that keep different ones would never converge. began is when this node started.
func (m *Budget) SilentOwners(began, now time.Time) []wire.ID {
	period := m.node.Table.Period()
	if members := m.members().Items.Len(); !m.Trusted && members > silenceMembers {
		period = period * silenceMembers / time.Duration(members)
	}
	silent := m.candidates(func(owner gossipstate.ID) bool {
		lived := m.node.Table.Lived(owner)
		unheard := now.Sub(m.node.Table.Known(owner).Add(lived))
		if heard := m.node.Table.Heard(owner); m.flood.covers(heard) { // otherwise each node that passes a flood on would restart its wait
			unheard = now.Sub(heard)
		}
		unheard = min(unheard, now.Sub(began)) // this node was not listening before its start
		// The time that the last beat spent in relays' queues was silence, not life.
		delay := min(m.node.Table.RelayDelay(owner), lived, maxRelayDelay)
		return unheard > max(minSilence, period) && unheard+delay > lived-delay
	})
	active := m.Footprint() - totalFootprint(silent)
	silent = slices.DeleteFunc(silent, func(c candidate) bool { return m.node.Irreplaceable(c.owner) })
	evict := m.free(silent, totalFootprint(silent)-max(active, m.Limit/silentFraction), now)
	for _, c := range silent[len(evict):] {
		if m.flood.includes(&c) {
			evict = append(evict, c.owner)
		}
	}
	return evict
}

// free returns the shortest prefix of candidates whose eviction frees the given number of bytes, and records it as part of a flood.
func (m *Budget) free(candidates []candidate, bytes int, now time.Time) (owners []wire.ID) {
	for n := 0; n < len(candidates) && bytes > 0; n++ {
		owners = append(owners, candidates[n].owner)
		bytes -= candidates[n].footprint
		m.flood.extend(candidates[n].known, now, m.ForgetAfter)
	}
	return owners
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
func (f *flood) includes(c *candidate) bool {
	return f.covers(c.known) || (c.heard.Before(c.known) && f.covers(c.heard))
}

func (f *flood) covers(at time.Time) bool {
	return !at.IsZero() && !at.Before(f.from) && !at.After(f.to)
}

// candidate is an owner other than this node or an authority.
type candidate struct {
	owner     gossipstate.ID
	known     time.Time     // when this node first saw it
	heard     time.Time     // its newest known proof of life
	lived     time.Duration // the time between the two
	footprint int           // of its state on all topics
}

// candidates returns the candidates for which match is true, the shortest-lived first.
func (m *Budget) candidates(match func(gossipstate.ID) bool) []candidate {
	var all []candidate
	for _, item := range m.members().State.Items() {
		if item.Owner == m.node.Self || m.isAuthority(item.Owner) || !match(item.Owner) {
			continue
		}
		all = append(all, candidate{
			owner: item.Owner, known: m.node.Table.Known(item.Owner), heard: m.node.Table.Heard(item.Owner), lived: m.node.Table.Lived(item.Owner),
			footprint: m.footprintOf(item.Owner),
		})
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.lived, b.lived) })
	return all
}

func totalFootprint(candidates []candidate) (bytes int) {
	for i := range candidates {
		bytes += candidates[i].footprint
	}
	return bytes
}
