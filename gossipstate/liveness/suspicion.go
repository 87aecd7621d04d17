// This file holds the bookkeeping of accusations: recording them, checking them against proofs of life, and penalizing
// accusers that are often wrong.

package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// suspicion holds the accusations against one owner that may still count. Accusations that are refuted or cite a forged
// beat are removed.
type suspicion struct {
	entries []accusationEntry // sorted by accuser
}

// accusationEntry is an accusation together with its accuser.
type accusationEntry struct {
	by *member
	Accusation
	forged    bool      // its preimage is invalid, so it never counts
	publishBy time.Time // for this node's own: the deadline for publishing it; in the past means now
}

func (d *suspicion) find(by wire.ID) (int, bool) {
	return slices.BinarySearchFunc(d.entries, by, func(c accusationEntry, id wire.ID) int { return c.by.owner.Compare(id) })
}

// Accuses records an accuser's list under SuspectsKey. Call it whenever the list changes, and with nil when the key or
// the accuser's whole state is removed. Call it for this node's own list too, once that is in the state: see Suspects.
// The accuser's digest must be passed to Digest first, because lists of non-members are ignored. Entries beyond
// MaxAccusations are ignored.
func (t *Table) Accuses(accuser wire.ID, list []Accusation, now time.Time) []Transition {
	now = t.observe(now)
	list = list[:min(len(list), MaxAccusations)]
	if accuser == t.self {
		if !slices.Equal(list, t.published) { // a change of another key must not postpone the next list
			t.publishBy = time.Time{}
		}
		t.published, t.listDirty = slices.Clone(list), true
		return nil
	}
	by := t.members[accuser]
	if by == nil {
		t.counters.AccusersUnknown++
		return nil
	}
	if t.readOnly[accuser] {
		t.noteReports(by, list, now)
		return nil
	}
	var touched []wire.ID
	for i := range by.accuses { // remove the withdrawn accusations
		owner := by.accuses[i].Owner
		if !slices.ContainsFunc(list, func(a Accusation) bool { return a.Owner == owner }) {
			t.removeAccusation(owner, by)
			touched = append(touched, owner)
		}
	}
	for i := range list {
		if list[i].Owner == accuser || slices.Contains(by.accuses, list[i]) {
			continue
		}
		t.addAccusation(by, list[i], now)
		touched = append(touched, list[i].Owner)
	}
	by.accuses = slices.Clone(list)
	var all []Transition
	slices.SortFunc(touched, wire.ID.Compare)
	for _, owner := range touched {
		if m := t.members[owner]; m != nil {
			all = append(all, t.judge(m, now)...)
		}
	}
	return all
}

// addAccusation records and evaluates the accusation a made by the member by.
func (t *Table) addAccusation(by *member, a Accusation, now time.Time) {
	t.counters.Accusations++
	d := t.insertAccusation(by, a)
	m := t.members[a.Owner]
	if m == nil {
		return
	}
	t.timers.advance(m, now)
	if a.Early && by.owner != t.self {
		t.adaptJitter(m)
	}
	t.learnBeats(m, now)
	i, found := d.find(by.owner)
	if !found { // learnBeats may have withdrawn this node's own accusation, which shifts the indices
		return
	}
	if c := &d.entries[i]; !c.forged && t.isRefuted(m, c) {
		t.strike(c, m, now)
		t.relayNow(m)
	}
	t.pruneRefuted(m)
}

// insertAccusation stores a in the suspicion of the accused, and returns that suspicion.
func (t *Table) insertAccusation(by *member, a Accusation) *suspicion {
	d := t.suspicions[a.Owner]
	if d == nil {
		d = &suspicion{}
		t.suspicions[a.Owner] = d
		if m := t.members[a.Owner]; m != nil {
			m.suspicion = d
		}
	}
	i, found := d.find(by.owner)
	if !found {
		d.entries = slices.Insert(d.entries, i, accusationEntry{})
	}
	d.entries[i] = accusationEntry{by: by, Accusation: a}
	return d
}

// restoreAccusations reinserts all published accusations against a forgotten owner, because the proofs that refuted
// them are gone.
func (t *Table) restoreAccusations(owner wire.ID) {
	for _, by := range t.order {
		if i := slices.IndexFunc(by.accuses, func(a Accusation) bool { return a.Owner == owner }); i >= 0 {
			t.insertAccusation(by, by.accuses[i])
		}
	}
}

// pruneRefuted removes the forged and refuted accusations against m. They can never count again, because proofs of life
// only advance.
func (t *Table) pruneRefuted(m *member) {
	if m.suspicion == nil {
		return
	}
	m.suspicion.entries = slices.DeleteFunc(m.suspicion.entries, func(c accusationEntry) bool { return c.forged || t.isRefuted(m, &c) })
	t.dropIfEmpty(m.owner)
}

// dropIfEmpty deletes the suspicion of owner if it holds no accusation.
func (t *Table) dropIfEmpty(owner wire.ID) {
	if len(t.suspicions[owner].entries) > 0 {
		return
	}
	delete(t.suspicions, owner)
	if m := t.members[owner]; m != nil {
		m.suspicion = nil
	}
}

// removeAccusation removes the accusation against owner made by the member by.
func (t *Table) removeAccusation(owner wire.ID, by *member) {
	d := t.suspicions[owner]
	if d == nil {
		return
	}
	if i, found := d.find(by.owner); found {
		d.entries = slices.Delete(d.entries, i, i+1)
	}
	t.dropIfEmpty(owner)
}

// forgetAccuser removes all accusations made by the member by.
func (t *Table) forgetAccuser(by *member) {
	for i := range by.accuses {
		t.removeAccusation(by.accuses[i].Owner, by)
	}
	by.accuses = nil
}

// learnBeats adopts the newest genuine beat cited in the accusations against m. That beat shows only that m was alive
// before the accusation, so it does not end the silence of a directly monitored member.
func (t *Table) learnBeats(m *member, now time.Time) {
	if m.suspicion == nil || m.owner == t.self {
		return
	}
	for i := 0; i < len(m.suspicion.entries); i++ { // an entry may be withdrawn during the loop
		c := &m.suspicion.entries[i]
		if c.forged || c.Last.Generation != m.digest.Generation || c.Last.Version != m.digest.Version || c.Last.Index < m.verifier.index {
			continue
		}
		if c.Last.Index == m.verifier.index {
			c.forged = c.Last.Index > 0 && c.Preimage != m.verifier.preimage
			if c.forged {
				t.counters.AccusationsFalse++
			}
			continue
		}
		b := wire.Beat{Index: c.Last.Index, Preimage: c.Preimage}
		if c.Last.Index <= m.verifier.length && !t.spend(c.by.owner, m.verifier.distance(c.Last.Index), now) {
			continue // retried on the next Tick
		}
		if !m.verifier.proves(b) {
			c.forged = true
			t.counters.AccusationsFalse++
			continue
		}
		before := m.proof()
		m.verifier.advance(b)
		t.scheduleRelay(m, m.beatAt)
		m.suspected = now
		if m.arrivals == nil {
			m.silentSince = now
		}
		t.renewOwn(m, before)
	}
}

// renewOwn updates this node's accusation against m, if it cited before, to cite the newer beat learned from another
// accuser. If that beat is much newer, this node was wrong, and withdraws its accusation to start over.
func (t *Table) renewOwn(m *member, before Proof) {
	c := t.ownAccusation(m)
	if c == nil || c.Last != before {
		return
	}
	if m.verifier.index-before.Index > MissedBeats {
		t.withdraw(m)
		return
	}
	c.Last, c.Preimage, t.listDirty = m.proof(), m.verifier.preimage, true
	if !c.Refused {
		// Another node's accusation is already published, so this one can wait.
		c.Early, c.publishBy = true, t.confirmAt(m)
	}
}

// isRefuted reports whether the known proof of life of m refutes c.
func (t *Table) isRefuted(m *member, c *accusationEntry) bool {
	if m.owner == t.self { // the table is given this node's digests, but not its beats
		return cmp.Or(cmp.Compare(c.Last.Generation, m.digest.Generation), cmp.Compare(c.Last.Version, m.digest.Version)) < 0
	}
	return m.proof().Compare(c.Last) > 0
}

// isCurrent reports whether c cites the newest known proof of life. An accusation that cites a newer proof counts once
// that proof is known too, from the accusation itself or from a digest in flight.
func (t *Table) isCurrent(m *member, c *accusationEntry) bool {
	if m.owner == t.self {
		return c.Last.Generation == m.digest.Generation && c.Last.Version == m.digest.Version
	}
	return !c.forged && c.Last == m.proof()
}

// proofAdvanced updates the state of m after its proof of life has advanced from before.
func (t *Table) proofAdvanced(m *member, before Proof, now time.Time) {
	if p := m.proof(); p.Generation != before.Generation || p.Version != before.Version || p.Index > m.lostAt {
		m.redialCause = none
	}
	if !m.reprieveUntil.IsZero() {
		t.timers.advance(m, now)
	}
	m.probe, m.reprieveUntil, m.reprieves, m.refuses = nil, time.Time{}, 0, false
	t.clearUnlisted(m)
	if m.suspicion == nil {
		return
	}
	for i := range m.suspicion.entries {
		if c := &m.suspicion.entries[i]; c.Last == before && !c.forged {
			t.strike(c, m, now)
			t.relayNow(m)
		}
	}
	t.withdraw(m)
	t.learnBeats(m, now)
	t.pruneRefuted(m)
}

// strike is called when c is refuted, and penalizes the accuser if the accusation was premature. The beat index shows
// this: if m had really missed MissedBeats beats, no earlier beat could refute the accusation. Honest accusers get a
// few strikes from broken links. The test uses no clock, so all nodes that see the same beats agree.
func (t *Table) strike(c *accusationEntry, m *member, now time.Time) {
	p := m.proof()
	if m.owner == t.self || c.Last.Generation != p.Generation || c.Last.Version != p.Version || p.Index >= c.Last.Index+MissedBeats {
		return
	}
	t.counters.AccusationsEarly++
	by := c.by
	if by.owner == t.self {
		return
	}
	if now.Sub(by.strikesSince) > Probation {
		by.strikesSince, by.strikes = now, 0
	}
	by.strikes++
	if by.strikes == maxStrikes {
		by.ignoredUntil = now.Add(Probation)
		t.counters.AccusersIgnored++
	}
}
