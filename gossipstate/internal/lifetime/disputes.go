package lifetime

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file covers the cases in which a node cannot refuse a copy with an obsolete write: the copy is its own, the evidence is
// still on its way, or a recovery has raised the write's clock. The node takes the copy, and pins what it showed until the
// write is withdrawn, beaten or confirmed.

// dispute names a write to which a pin does not yield. The zero value names none.
type dispute struct {
	write writeID
	judge wire.ID // the node that knows whether the write is obsolete; zero if it has been raised
}

// supply is a transfer from a peer with which this node has not completed a sync since.
type supply struct {
	peer wire.ID
	at   time.Time
}

func (p pin) hasDispute() bool { return p.dispute != dispute{} }

func (p pin) disputes(r gossipstate.Record) bool {
	return p.hasDispute() && r.Entry != nil && idOf(r) == p.dispute.write
}

// Arriving reports an admitted update, before it is applied.
func (e *Engine) Arriving(name string, u *wire.Update, a Arrival, now time.Time) {
	e.now = now
	t, owner := e.topics[name], u.Digest.Owner
	if !e.cfg.Trusted || t == e.members {
		return
	}
	held, _, _ := t.state.Digest(owner)
	if gossipstate.Includes(&held, u.Digest.Generation, u.Digest.Version) {
		return
	}
	for i := range u.Entries {
		r := gossipstate.Record{Owner: owner, Entry: &u.Entries[i]}
		if u.Digest.Lineage != held.Lineage && t.isRaised(r) {
			t.pinAgainst(r, wire.ID{})
		} else if judge, disputed := t.judgeOf(r, a.From); disputed {
			t.pinAgainst(r, judge)
		}
	}
	if !a.Rumor && e.node.Peer(a.From).Reviews {
		put(&t.supplies, owner, supply{a.From, now})
	}
}

// isRaised reports whether r is an overwritten value that its owner has signed again above a write which it had lost.
func (t *topic) isRaised(r gossipstate.Record) bool {
	before := t.state.GetOwned(r.Owner, r.Entry.Key)
	switch {
	case !before.Live(), !r.Live(), !gossipstate.Shared(t.name, r.Entry.Key):
		return false
	case before.Entry.Written != r.Entry.Written, before.Entry.Clock >= r.Entry.Clock:
		return false
	}
	shown := t.state.Get(r.Entry.Key)
	return shown.Entry != nil && isNewer(shown, r) && succeeds(shown, before) && succeeds(r, shown)
}

// raiseOwn signs the writes of this node again that a raised value would beat.
func (t *topic) raiseOwn() (mutations []gossipstate.Mutation) {
	for _, p := range t.pinsWhere(pin.hasDispute) {
		if p.dispute.judge != (wire.ID{}) || p.Owner != t.cfg.Self || !t.mayWrite(p.Entry.Key) {
			continue
		}
		for _, raised := range t.disputed(p) {
			m := backupRewrite(p.Entry, raised.Entry.Clock+1)
			m.Delete = !p.Live()
			mutations = append(mutations, m)
		}
	}
	return mutations
}

func (t *topic) judgeOf(r gossipstate.Record, sender wire.ID) (judge wire.ID, disputed bool) {
	if !gossipstate.Shared(t.name, r.Entry.Key) || !t.permits(r.Owner, r.Entry.Key) {
		return judge, false
	}
	if r.Owner == t.cfg.Self {
		w := sourced{Record: r}
		if source := writeOf(r).Source(); source.Owner != t.cfg.Self { // a damaged store can lack writes that its digest covers
			w.source = source
		}
		if t.isObsolete(&w) {
			return t.cfg.Self, true
		}
	}
	if len(t.supplies) == 0 || t.now.Sub(t.writtenAt(r.Entry)) < adoptStep {
		return judge, false
	}
	// The key may have been created again after r was dropped. The peer that has sent the new value would know.
	shown := t.state.Get(r.Entry.Key)
	s, pending := t.supplies[shown.Owner]
	if !pending || s.peer == sender || shown.Owner == r.Owner {
		return judge, false
	}
	return s.peer, isNewer(shown, r) && succeeds(r, shown)
}

func (t *topic) pinAgainst(r gossipstate.Record, judge wire.ID) {
	p, pinned := t.pins.byKey[r.Entry.Key]
	if !pinned {
		shown := t.state.Get(r.Entry.Key)
		if shown.Entry == nil {
			shown = t.tombstoneOf(r)
		}
		d, _, _ := t.state.Digest(shown.Owner)
		p = t.newPin(shown, replaced, &d)
		p.kind = replaced
	}
	p.dispute, p.since = dispute{idOf(r), judge}, t.now
	t.setPin(p, Synced)
	t.hurryReview()
}

// disputed returns the held entries to which p does not yield.
func (t *topic) disputed(p pin) []gossipstate.Record {
	return slices.DeleteFunc(t.state.Writers(p.Entry.Key), func(r gossipstate.Record) bool {
		return !p.disputes(r) || writeOf(r).Ending() == origin.Freed
	})
}

// pursueDispute has this node withdraw its own obsolete write, and gives up on other nodes that do not act.
func (t *topic) pursueDispute(p pin) {
	switch mine := t.state.GetOwned(t.cfg.Self, p.Entry.Key); {
	case p.dispute.judge == t.cfg.Self && slices.Contains(t.disputed(p), mine):
		if !slices.Contains(t.objected[mine.Owner], mine) {
			put(&t.objected, mine.Owner, append(t.objected[mine.Owner], mine))
		}
	case t.now.Sub(p.since) > t.settleTime():
		t.endDispute(p)
	}
}

// confirmDisputed ends the disputes about the writes that their judge holds too.
func (t *topic) confirmDisputed(judge wire.ID, report *Report) {
	holds := func(r gossipstate.Record) bool {
		held, _ := t.state.Item(r.Owner)
		return slices.ContainsFunc(report.copies, func(c position) bool {
			return c.Owner == r.Owner && r.Entry.Version <= c.Version && c.Version <= held.Version
		})
	}
	for _, p := range t.pinsWhere(pin.hasDispute) {
		if p.dispute.judge == judge && slices.ContainsFunc(t.disputed(p), holds) {
			t.endDispute(p)
		}
	}
}

func (t *topic) endDispute(p pin) {
	p.dispute = dispute{}
	if t.pins.byKey[p.Entry.Key] = p; t.hasSuccessor(p) {
		t.unpin(p, Synced)
	}
}

// endSupplies forgets the transfers from a peer whose evidence this node now has, and old ones.
func (t *topic) endSupplies(peer wire.ID) {
	prune(&t.supplies, func(_ wire.ID, s supply) bool { return s.peer == peer || t.now.Sub(s.at) > t.settleTime() })
}
