package lifetime

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides when a change is settled: it is on this node's disk, and every holder of the topic has since been
// alive and able to store it for settleTime. For example:
//
//  1. Node A receives and stores B's overwrite of key k, while holder C is away.
//  2. C's progress stays at a time before that change, so A keeps its overwritten value.
//  3. C returns, and stays alive for settleTime without a restart and without reporting that it is behind.
//  4. A assumes that C has the change. It is now settled, and A withdraws its value.
//
// Step 4 is an estimate, not an acknowledgement. It saves reviews, and bounds the wait for nodes that may never act.

// maxSettleTime is how long a running node is given to receive and store a change. Guess: a full quota takes 54 s at
// 10 Mbit/s.
const maxSettleTime = time.Minute

// settleTime returns how long a running node is given to catch up. It stays well below the time after which a writer
// can be forgotten.
func (e *Engine) settleTime() time.Duration { return min(maxSettleTime, e.cfg.ForgetAfter/4) }

// progress is how far one member is assumed to have caught up with this node.
type progress struct {
	generation wire.Generation
	steady     time.Time // since when its process has been alive and not behind
	upTo       time.Time // the member has everything that this node had at this time
	newAfter   time.Time // the member joined after this time, and so has no older value that it could lose
	heard      time.Time
	away       bool
	lackedRoom time.Time // when it last had no room for its orphans

	reportedAlive time.Time // on a follower: the member ran at this time or later, according to a report
}

// settled returns the time up to which changes need not wait for the member.
func (p progress) settled() time.Time { return later(p.upTo, p.newAfter) }

// horizon summarizes the progress of the holders of a topic.
type horizon struct {
	settled time.Time // changes from before this are settled
	others  bool      // the topic has another holder that is not forgotten
	inTouch bool      // see isInTouch
}

// updateHorizons recomputes the members' progress and each topic's horizon, a few times per settleTime.
func (e *Engine) updateHorizons() {
	if e.cfg.Follower || !e.due(&e.nextProgress, e.settleTime()/4) {
		return
	}
	if e.cfg.KeepsKeys {
		e.updateProgress()
	}
	own := earlier(e.now.Add(-e.settleTime()), e.node.Stored())
	forgotten := e.forgottenAt()
	for _, t := range e.sorted {
		h := horizon{settled: own, inTouch: t.isInTouch(forgotten)}
		for id, p := range e.progress {
			if !e.node.Lacks(id, t.name) {
				h.settled, h.others = earlier(h.settled, p.settled()), h.others || !e.Remembers(id)
			}
		}
		if t.horizon = h; t != e.members {
			t.updateSettledVersion()
		}
	}
	e.expireYielded()
}

// isInTouch reports whether at least half of the other holders are present, so that the rest of the network learns of a
// tombstone that this node drops. A member that has left or was forgotten counts as absent: it may be running elsewhere.
func (t *topic) isInTouch(forgotten map[wire.ID]time.Time) bool {
	present, absent := 0, 0
	for id, p := range t.progress {
		switch {
		case t.node.Lacks(id, t.name):
		case p.away:
			absent++
		default:
			present++
		}
	}
	for id := range forgotten {
		if _, counted := t.progress[id]; !counted && (t.access == nil || t.access.Member(id)) {
			absent++
		}
	}
	if present == 0 && t.receipts.count > len(t.Ancestry(t.name).Omitted) {
		return false // the marks of other writers outlast their quarantine
	}
	return present >= absent
}

// isCutOff reports whether this node must keep its tombstones whatever their age. Dropping one raises the versions of all
// keys that the node then creates, and those would beat later writes of the nodes that it cannot reach.
func (t *topic) isCutOff() bool { return t.cfg.KeepsKeys && t != t.members && !t.horizon.inTouch }

func (e *Engine) updateProgress() {
	next := make(map[wire.ID]progress, len(e.progress))
	suspect := e.clock().Suspect()
	// A forgotten member may be running behind a partition, and adopting what this side has deleted.
	for id, at := range e.forgottenAt() {
		if recent := e.now.Sub(at) < e.cfg.TombstoneTTL || suspect; recent && (e.access == nil || e.access.Member(id)) {
			known := e.progress[id]
			next[id] = progress{upTo: known.upTo, newAfter: known.newAfter, heard: cmp.Or(known.heard, at), away: true}
		}
	}
	for m := range e.node.Table.All() {
		next[m.Owner] = e.progressOf(&m)
	}
	delete(next, e.cfg.Self)
	e.progress = next
}

func (e *Engine) progressOf(m *liveness.Member) progress {
	settle := e.settleTime()
	p, known := e.progress[m.Owner]
	if joined := e.node.Table.Known(m.Owner); !known && joined.After(e.started.Add(settle)) {
		p.newAfter = joined.Add(-settle)
	}
	if m.Status != liveness.Alive || m.Generation != p.generation || e.node.Peer(m.Owner).Behind {
		p.steady = e.now
	}
	p.generation, p.heard, p.steady = m.Generation, cmp.Or(m.Heard, m.Since), later(p.steady, m.Since)
	if upTo := m.Heard.Add(-settle); upTo.After(p.steady) {
		p.upTo = upTo
	}
	p.away = m.Status != liveness.Alive || e.now.Sub(p.settled()) > 3*settle
	p.lackedRoom = e.lastLackedRoom(m.Owner)
	return p
}

func (e *Engine) lastLackedRoom(id wire.ID) time.Time {
	if e.node.Peer(id).NoRoom {
		return e.now
	}
	return e.progress[id].lackedRoom
}

// mayBeAdopting reports whether the member has orphans left, or this node may not have received their copies yet.
func (p progress) mayBeAdopting() bool { return p.upTo.Before(p.lackedRoom) }

// inTouchUpTo returns the least progress that a member has if it has been in contact all along.
func (e *Engine) inTouchUpTo() time.Time { return e.now.Add(-2 * e.settleTime()) }

// lagging returns, sorted, the members whose progress is before inTouchUpTo.
func (e *Engine) lagging() []wire.ID {
	all := slices.DeleteFunc(slices.SortedFunc(maps.Keys(e.progress), wire.ID.Compare), func(id wire.ID) bool {
		return !e.progress[id].upTo.Before(e.inTouchUpTo())
	})
	return all[:min(len(all), wire.MaxOwners)]
}

// followProgress lets a follower, which hears no beats, take the members' progress from a report.
func (e *Engine) followProgress(lagging []wire.ID) {
	if !e.cfg.Follower {
		return
	}
	if e.now.Sub(e.lastReport) > e.settleTime() {
		e.reportsSince = e.now
	}
	upTo := e.inTouchUpTo()
	if e.lastReport = e.now; e.reportsSince.After(upTo) {
		upTo = time.Time{} // the members may not have what this node had then, such as a write rule
	}
	next := map[wire.ID]progress{}
	for _, id := range e.knownMembers() {
		p := e.progress[id]
		p.reportedAlive, p.lackedRoom = e.now.Add(-e.settleTime()), e.lastLackedRoom(id)
		// If a recent report listed the member as lagging, do not advance it: that report may have come from this
		// node's side of a partition, and the present one from the other side.
		if listedLately := e.now.Sub(p.steady) < e.settleTime(); !listedLately {
			p.upTo = later(upTo, p.upTo)
		}
		next[id] = p
	}
	for _, id := range lagging {
		known := e.progress[id]
		next[id] = progress{upTo: known.upTo, reportedAlive: known.reportedAlive, lackedRoom: e.lastLackedRoom(id), steady: e.now}
	}
	e.progress = next
}

// needsProgress reports whether a follower must ask for a report, so that it does not mistake idle members for silent
// ones.
func (e *Engine) needsProgress() bool {
	return e.cfg.Follower && !e.reader && e.now.Sub(later(e.lastReport, e.started)) > e.cfg.ForgetAfter/4
}

// isAwaited reports whether some holder may still lack a tombstone.
func (t *topic) isAwaited(e *wire.Entry) bool {
	return !t.isSettled(t.writtenAt(e)) && e.Written >= t.forgetBefore(t.now)
}

func (t *topic) isSettled(changed time.Time) bool { return changed.Before(t.horizon.settled) }

// lastHeard returns when a member is last known to have run. A follower gets few beats, and also relies on reports.
func (e *Engine) lastHeard(id wire.ID) time.Time {
	return later(e.node.Table.Heard(id), e.progress[id].reportedAlive)
}

// activeHolders returns the other holders that have been heard within ForgetAfter.
func (t *topic) activeHolders() (holders []wire.ID) {
	if t.reader {
		return t.knownMembers()
	}
	for m := range t.node.Table.All() {
		silence := t.downtime.Uptime(cmp.Or(t.lastHeard(m.Owner), m.Since), t.now)
		if m.Owner != t.cfg.Self && !t.node.Lacks(m.Owner, t.name) && silence <= t.cfg.ForgetAfter {
			holders = append(holders, m.Owner)
		}
	}
	return holders
}

// haveHadTurn reports whether each of holders has reported since the given time, or has been in contact for settleTime
// without showing that it is ahead.
func (t *topic) haveHadTurn(holders []wire.ID, since time.Time) bool {
	return !slices.ContainsFunc(holders, func(id wire.ID) bool {
		if !t.reviews.reported[id].Before(since) {
			return false
		}
		return t.progress[id].upTo.Before(later(since, t.reviews.ahead[id]))
	})
}

// writersHadTurn returns a function that reports whether the holders that may write a key have had time to act on it.
// The function caches its results, so it is valid for only one decision.
func (t *topic) writersHadTurn() func(key string, since time.Time) bool {
	inTouchUntil := map[string]time.Time{}
	return func(key string, since time.Time) bool {
		prefix, writers, ruled := t.ruleFor(key)
		if _, known := inTouchUntil[prefix]; !known {
			if !ruled {
				writers = t.activeHolders()
			}
			inTouchUntil[prefix] = t.progressOfAll(writers)
		}
		return inTouchUntil[prefix].After(later(since, t.accessAt))
	}
}

// ownerHadTurn reports whether p's owner, which has removed p and so has seen its successor, has had time to adopt the
// successor.
func (t *topic) ownerHadTurn(p pin) bool {
	return t.permits(p.Owner, p.Entry.Key) && t.progress[p.Owner].upTo.After(later(p.since, t.accessAt))
}

// presentWritersHadTurn is like writersHadTurn, but does not wait for the writers that were already gone when this node
// wrote p. They cannot have received it.
func (t *topic) presentWritersHadTurn(p pin) bool {
	_, writers, _ := t.ruleFor(p.Entry.Key)
	longBefore := t.writtenAt(&wire.Entry{Written: writeOf(p.Record).Time()}).Add(-t.settleTime())
	writers = slices.DeleteFunc(slices.Clone(writers), func(id wire.ID) bool {
		return p.Author() == t.cfg.Self && !t.lastHeard(id).IsZero() && t.lastHeard(id).Before(longBefore)
	})
	return t.progressOfAll(writers).After(later(p.since, t.accessAt))
}

// progressOfAll returns the time up to which all writers have caught up, or zero if none of them holds the topic.
func (t *topic) progressOfAll(writers []wire.ID) time.Time {
	var times []time.Time
	for _, id := range writers {
		switch {
		case t.node.Lacks(id, t.name), t.access.ReadOnly(id):
		case id == t.cfg.Self:
			times = append(times, t.now)
		case t.refused[id] != nil, t.progress[id].mayBeAdopting():
			return time.Time{} // this node has not seen what the writer has adopted
		default:
			times = append(times, t.progress[id].upTo)
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
