// This file holds the rules that delay verdicts while this node catches up after a start or a partition.

package liveness

import (
	"cmp"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Accusations and their refutations travel by different paths. The refutation is usually faster, because it is a beat
// that every node forwards immediately. After a start or a partition, however, it may be one digest among hundreds in a
// sync, or a beat under the anchor in that digest. A node that is catching up therefore delays its verdicts, and a node
// whose anchor others have missed announces it again.

const (
	// Digests received by sync fill a leaky bucket, whose level is measured as the time that it takes to drain.
	backlogEach   = 100 * time.Millisecond // per digest; a sync at 200 ms latency and 5 % loss delivers three in this time
	backlogNormal = time.Second            // the normal level, from recovering lost rumors
	backlogMax    = 5 * time.Second        // the excess over backlogNormal bridges the gap between two syncs
)

// recordLateDigest adds a digest that arrived late to the backlog.
func (t *Table) recordLateDigest(now time.Time) {
	t.backlog = now.Add(min(max(0, t.backlog.Sub(now))+backlogEach, backlogMax))
}

// catchUpLimit returns the longest time for which one catch-up rule delays a verdict. Like the background period, it
// grows with the number of members.
func (t *Table) catchUpLimit() time.Duration { return min(t.period, MaxCatchUp) }

// catchUpDelay returns the minimum time for which m stays suspect because its accusations may already have been
// refuted. It applies while syncs deliver many digests. It also applies to an indirectly monitored member that is
// accused of silence, if this node has just started or was partitioned. Such an accusation comes from disk or from a
// peer that is itself behind; neighbours that are up to date know of no accusation, and so send no refuting beat. The
// fast path is exempt, because this node has seen the refused connection itself.
func (t *Table) catchUpDelay(m *member, refused bool) time.Duration {
	if refused && t.fastPath(m) {
		return 0
	}
	d := min(t.backlog.Add(-backlogNormal).Sub(m.suspected), t.catchUpLimit())
	if refused || m.arrivals != nil {
		return d
	}
	return max(d, cmp.Or(t.joined, t.started).Add(t.catchUpLimit()).Sub(m.suspected))
}

// lateQuorumDelay returns the minimum time for which m stays suspect if its quorum formed well after timeout. The
// timeout then restarts. An accusation that arrives late need not be recent: when a partition heals, accusations from
// different parts of one side meet before the beats from the other side arrive. The delay ends at catchUpLimit;
// otherwise a flapping accuser could keep a dead member suspect forever.
func (t *Table) lateQuorumDelay(m *member, timeout time.Duration, refused bool) time.Duration {
	without := m.noQuorumAt.Sub(m.suspected)
	if refused || without <= timeout+t.cfg.SuspicionMin || without >= t.catchUpLimit() {
		return 0
	}
	return min(without+timeout, t.catchUpLimit())
}

// fromPartition reports whether the accusation c against m may stem from a partition that has just healed, because its
// accuser was recently dead in this table. Such an accusation is no evidence against m, which may not have received it
// yet, since syncs carry it one hop at a time. There are two exceptions. A partition cannot cause a refused connection.
// And an accusation against this node must be refuted promptly, because the other side considers this node dead.
func (t *Table) fromPartition(m *member, c *accusationEntry, now time.Time) bool {
	return !c.Refused && m.owner != t.self && now.Before(c.by.countsFrom)
}

// markSeparated is called when m becomes suspect. If m is a neighbour, it may be across a partition and accuse this
// node there. This holds whichever node accuses m here: usually others are first, and this node adds no accusation of
// its own.
func (t *Table) markSeparated(m *member) {
	m.separated = m.separated || m.arrivals != nil || t.sources[m.owner].neighbour
}

// checkMissedAnchor is called when m is heard from, before member.heard is updated. If m has missed this node's current
// anchor, so has every node on its side of the partition: see MustSign.
func (t *Table) checkMissedAnchor(m *member) {
	if m.separated && !t.anchored.IsZero() && m.heard.Before(t.anchored.Add(t.cfg.SuspicionMin)) { // allow for the rumor's propagation time
		t.anchorOwed = true
	}
	m.separated = false
}

// recovery records the return of a neighbour that was suspect for long enough to be declared dead, and has not
// restarted.
type recovery struct {
	owner wire.ID
	at    time.Time
}

// recordRecovery is called when m, which was suspect or dead, is back without a restart. One such neighbour may simply
// have been paused. A second one suggests that this node was partitioned. It is then as far behind as after a start,
// and accusations from other parts of its own side may arrive before their refutations, so the catch-up period
// restarts. There is time for verdicts between two such periods; otherwise two neighbours could delay them forever.
func (t *Table) recordRecovery(m *member, now time.Time) {
	if m.arrivals == nil || now.Sub(m.suspected) <= t.cfg.SuspicionMin+m.digest.BeatInterval {
		return
	}
	second := t.lastRecovery.owner != m.owner && now.Sub(t.lastRecovery.at) < t.catchUpLimit()
	if second && now.Sub(t.joined) > t.catchUpLimit()+t.cfg.SuspicionMin {
		t.joined = now
	}
	t.lastRecovery = recovery{m.owner, now}
}
