package liveness

import (
	"cmp"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Accusations and what refutes them come on different ways. As a rule the refutation is sooner: it is a beat, which everybody passes on at
// once. But after a start or a partition it may be a digest among hundreds that a sync brings, or a beat under the anchor in that digest.
// So a node that is catching up puts its verdicts off, and one whose anchor others have missed says it again.

const (
	// The digests that syncs bring fill a leaky bucket, which is measured in the time that it takes to run empty.
	backlogEach  = 100 * time.Millisecond // a sync that loses a twentieth of its packets at 200 ms brings three in this time
	backlogUsual = time.Second            // so much is the repair of rumors that were lost
	backlogMax   = 5 * time.Second        // what is over backlogUsual bridges the pause between two syncs
)

// synced notes that a digest came late.
func (t *Table) synced(now time.Time) {
	t.backlog = now.Add(min(max(0, t.backlog.Sub(now))+backlogEach, backlogMax))
}

// catchUp is the longest that one reason puts a verdict off. It grows with the members, as the background period does.
func (t *Table) catchUp() time.Duration { return min(t.period, MaxCatchUp) }

// putOff is for how long m stays suspect at least, because what is held against it may have been refuted already: while syncs bring
// much, and for a far member that is said to be silent, when this node has just started or was cut off. The accusation is then from
// its disk, or from a peer that is behind itself; neighbours that are further know of none, and send no beat for it. A port that has
// refused this node itself is no hearsay.
func (t *Table) putOff(m *member, refused bool) time.Duration {
	if refused && t.hasty(m) {
		return 0
	}
	d := min(t.backlog.Add(-backlogUsual).Sub(m.suspected), t.catchUp())
	if refused || m.arrivals != nil {
		return d
	}
	return max(d, cmp.Or(t.joined, t.begun).Add(t.catchUp()).Sub(m.suspected))
}

// belated is for how long m stays suspect at least, because a quorum came together only well after timeout, which then begins anew. The
// last accusation need not be new for coming late: when a cut heals, those from different corners of one side meet, and sooner than the
// beats of the other side are back. It ends with catchUp, or an accuser that comes and goes could keep the dead suspect.
func (t *Table) belated(m *member, timeout time.Duration, refused bool) time.Duration {
	without := m.lacked.Sub(m.suspected)
	if refused || without <= timeout+t.cfg.SuspicionMin || without >= t.catchUp() {
		return 0
	}
	return min(without+timeout, t.catchUp())
}

// cutOff says whether c, a charge against m, may come from behind a cut that has just healed: its accuser was dead here. Then it says
// nothing about m, who may not even have heard of it yet, as a sync carries it one hop at a time. No cut makes a port refuse. And a
// charge against this node itself is to be answered all the sooner: it is dead on the other side.
func (t *Table) cutOff(m *member, c *charge, now time.Time) bool {
	return !c.Refused && m.owner != t.self && now.Before(c.by.witness)
}

// fellSilent notes that m has become suspect. If it is a neighbour it may be behind a cut, and accuse this node there. That does not
// depend on who accuses it here: as a rule others are sooner, and this node has nothing to add.
func (t *Table) fellSilent(m *member) {
	m.parted = m.parted || m.arrivals != nil || t.sources[m.owner].neighbour
}

// returned notes that m is heard of, before its member.heard says so. If it has missed this node's anchor, so have all that were cut
// off with it: see MustSign.
func (t *Table) returned(m *member) {
	if m.parted && !t.anchored.IsZero() && m.heard.Before(t.anchored.Add(t.cfg.SuspicionMin)) { // a rumor takes its time
		t.anchorOwed = true
	}
	m.parted = false
}

// reunion is the return of a neighbour that was suspect for long enough to die, and has not restarted.
type reunion struct {
	with wire.ID
	at   time.Time
}

// reunited notes that the process m, which was suspect or dead, is back. One neighbour may have slept. With a second one it is likelier
// that this node was cut off: then it is as far behind as after a start, and accusations from other corners of its side may come sooner
// than what refuted them long ago. Verdicts get their turn between two such waits, or two neighbours could put them off for good.
func (t *Table) reunited(m *member, now time.Time) {
	if m.arrivals == nil || now.Sub(m.suspected) <= t.cfg.SuspicionMin+m.digest.BeatInterval {
		return
	}
	second := t.reunion.with != m.owner && now.Sub(t.reunion.at) < t.catchUp()
	if second && now.Sub(t.joined) > t.catchUp()+t.cfg.SuspicionMin {
		t.joined = now
	}
	t.reunion = reunion{m.owner, now}
}
