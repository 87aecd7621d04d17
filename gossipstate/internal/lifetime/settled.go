package lifetime

// This file decides when a change is settled: it is on this node's disk, and every holder of the topic has since been
// alive and able to store it for settleTime.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxSettleTime is how long a running node is given to receive and store a change. Guess: a full quota takes 54 s at
// 10 Mbit/s.
const maxSettleTime = time.Minute

// settleTime stays well below the time after which a writer can be forgotten.
func (e *Engine) settleTime() time.Duration { return min(maxSettleTime, e.cfg.ForgetAfter/4) }

// progress is how far one member is assumed to have caught up with this node.
type progress struct {
	generation wire.Generation
	steady     time.Time // since when its process has been alive and not behind
	upTo       time.Time // it has all that this node had then
	newAfter   time.Time // it joined after this, and so has no older value that it could lose
	heard      time.Time
	away       bool
}

// settled returns the time up to which changes need not wait for the member.
func (p progress) settled() time.Time { return later(p.upTo, p.newAfter) }

// horizon summarizes the progress of the holders of a topic.
type horizon struct {
	all       time.Time // changes from before this are settled
	present   time.Time // the same, without the holders that are away
	awayHeard time.Time // the latest proof of life of a holder that is away; zero if none is
	others    bool      // the topic has another holder
}

// updateHorizons examines the members, a few times per settleTime.
func (e *Engine) updateHorizons() {
	if e.cfg.Follower || !e.due(&e.nextProgress, e.settleTime()/4) {
		return
	}
	if e.cfg.Trusted {
		e.updateProgress()
	}
	own := earlier(e.now.Add(-e.settleTime()), e.node.Stored())
	for _, t := range e.sorted {
		h := horizon{all: own, present: own}
		for id, p := range e.progress {
			if e.node.Lacks(id, t.name) {
				continue
			}
			h.all, h.others = earlier(h.all, p.settled()), true
			if p.away {
				h.awayHeard = later(h.awayHeard, p.heard)
			} else {
				h.present = earlier(h.present, p.settled())
			}
		}
		t.horizon = h
	}
}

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
	for _, m := range e.node.Table.Members(e.now) {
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
	return p
}

// waitingFor is whom a change still has to reach. The values are those of gossipstate.Guard.TombstoneRank.
type waitingFor int

const (
	nobody waitingFor = iota
	presentHolder
	absentHolder
)

// waitsFor reports whom a change of key, which this node has had since the given time, still has to reach.
func (t *topic) waitsFor(key string, since time.Time) waitingFor {
	h := &t.horizon
	switch {
	case since.Before(h.all):
		return nobody
	case !h.awayHeard.IsZero() && !t.own.created[key].After(h.awayHeard):
		return absentHolder
	case since.Before(h.present):
		return nobody // those that are away have never had the key
	}
	return presentHolder
}

// awaited reports whether the holders have kept their tombstones for this node throughout an absence of that length.
func (t *topic) awaited(absence time.Duration) bool {
	if absence >= t.cfg.TombstoneTTL {
		return false
	}
	return !slices.ContainsFunc(t.members.state.Items(), func(m wire.Item) bool {
		return m.Owner != t.cfg.Self && !t.node.Lacks(m.Owner, t.name) && !t.node.Peer(m.Owner).Settles
	})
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
