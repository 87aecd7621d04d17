// This file holds the verdicts that were reached before this process started, by an earlier process or by other nodes. Without
// them a starting node would list a dead member as alive, and then report its death again.

package liveness

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// inheritWithin is how long after a member's first digest a sync can still bring an old verdict on it. It covers syncs that
// overlap (guess).
const inheritWithin = 5 * time.Second

// Deaths returns the newest proof of life of every dead member, sorted by owner. Store them, and pass each to the next
// process as Arrival.Death.
func (t *Table) Deaths() []Accusation {
	var all []Accusation
	for _, m := range t.order {
		if m.status != Dead {
			continue
		}
		death := Accusation{Owner: m.owner, Last: m.proof()}
		if death.Last.Index > 0 {
			death.Preimage = m.verifier.preimage
		}
		all = append(all, death)
	}
	return all
}

// recallDeath reports whether a stored death applies to the digest of m. If so it restores the last beat, so that a late
// copy of that beat does not revive m.
func (m *member) recallDeath(death Accusation) bool {
	if death.Owner != m.owner || death.Last.Generation != m.digest.Generation || death.Last.Version != m.digest.Version {
		return false
	}
	if b := (wire.Beat{Index: death.Last.Index, Preimage: death.Preimage}); b.Index > 0 && m.verifier.proves(b) {
		m.verifier.advance(b)
	}
	return true
}

// Synced adopts the verdicts that other nodes reached before this node knew the member. Call it after each complete sync,
// once the accusations have been passed to Accuses.
//
// A suspect is dead without a timeout if it has not been seen alive since this table was created and a live member has
// confirmed an accusation of it. The other accusers may have restarted or left. A running member signs a new digest as soon as an
// accusation is confirmed, and the sync would have brought that digest. A quorum would not stop an attacker: a starting node cannot tell
// new identities from old ones.
func (t *Table) Synced(now time.Time) (all []Transition) {
	now = t.observe(now)
	first := !t.synced
	if t.synced = true; len(t.suspicions) == 0 {
		return nil
	}
	var accused []*member
	for _, m := range t.order {
		if m.suspicion != nil && !m.seenAlive && (first || now.Sub(m.firstSeen) <= inheritWithin) {
			accused = append(accused, m)
			t.learnBeats(m, now) // the accusations may have arrived before the digest
			if m.status == Alive {
				all = append(all, t.judge(m, now)...)
			}
		}
	}
	for _, m := range accused {
		if m.status == Suspect && m.reportedBeat <= m.verifier.index && t.tally(m, now).counted > 0 {
			details := transitionDetails{reason: "declared dead before this node started", accusers: t.accusers(m, now), inherited: true}
			all = append(all, t.setStatus(m, Dead, details, now)...)
		}
	}
	return all
}
