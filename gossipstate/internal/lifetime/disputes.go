package lifetime

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file covers the two cases in which a node cannot refuse a copy whose write may be obsolete. The node accepts
// the copy and opens a dispute: it pins what it showed until the write is withdrawn, beaten or confirmed.
//
// The evidence may still be on its way (unchecked):
//
//  1. Node A writes k=old and is cut off. B deletes k, drops the tombstone, and later creates k=new with a lower clock.
//  2. C joins and copies k=new. Then A's copy reaches C. C has never received k=old, so it has no reason to refuse it.
//  3. C pins k=new, and asks B and its connected peers, the judges, for reports.
//  4. B refuses A's copy and objects, A withdraws k=old, and the pin ends. If B or all judges report that they hold
//     k=old too, or settleTime passes, C shows k=old instead.
//
// The copy may be the node's own (ownObsolete):
//
//  1. Node A recovers lost writes from a peer. One of them is a value that A knows to have been replaced.
//  2. A pins what it showed under that key, and withdraws the recovered write.

// dispute names a write that must not replace a pin although it beats it. The zero value names none.
type dispute struct {
	write  writeID
	ground ground
	judges []wire.ID // of an unchecked write: the peers that have yet to report that they hold it too
}

// ground is the reason for a dispute.
type ground uint8

const (
	ownObsolete ground = iota + 1 // this node has recovered the write, and withdraws it
	unchecked                     // the write is older than the pin, and a peer may know that it is obsolete
)

func (p pin) hasDispute() bool { return p.dispute.ground != 0 }

func (p pin) disputes(r gossipstate.Record) bool {
	switch {
	case !p.hasDispute(), r.Entry == nil:
		return false
	case p.dispute.ground == unchecked:
		return beatsNewer(r, p.Record)
	}
	return idOf(r) == p.dispute.write
}

// Disputes reports whether a topic has a dispute, and so shows a different write than its copies alone would.
func (e *Engine) Disputes(name string) bool {
	for p := range e.topics[name].pins.active.all() {
		if p.hasDispute() {
			return true
		}
	}
	return false
}

// beatsNewer reports whether r would replace shown although it was written earlier.
func beatsNewer(r, shown gossipstate.Record) bool {
	return shown.Entry != nil && isNewer(shown, r) && succeeds(r, shown)
}

// Arriving examines an admitted update before it is applied, and opens disputes about its entries.
func (e *Engine) Arriving(name string, u *wire.Update, a Arrival, now time.Time) {
	e.now = now
	t, owner := e.topics[name], u.Digest.Owner
	if !e.cfg.KeepsKeys || t == e.members {
		return
	}
	held, _, _ := t.state.Digest(owner)
	if gossipstate.Includes(&held, u.Digest.Generation, u.Digest.Version) {
		return
	}
	justSigned := a.Rumor && u.Digest.Lineage == held.Lineage // otherwise it may come from a store or a recovery
	for i := range u.Entries {
		r := gossipstate.Record{Owner: owner, Entry: &u.Entries[i]}
		switch {
		case !gossipstate.Shared(t.name, r.Entry.Key), !t.permits(r.Owner, r.Entry.Key):
		case t.isOwnObsolete(r, &u.Digest):
			t.pinAgainst(r, dispute{ground: ownObsolete})
		case justSigned && !writeOf(r).Copy: // it is a new write
		default:
			if judges := t.judgesOf(r, a.From); len(judges) > 0 {
				t.pinAgainst(r, dispute{ground: unchecked, judges: judges})
			}
		}
	}
}

func (t *topic) isOwnObsolete(r gossipstate.Record, d *wire.Digest) bool {
	if r.Owner != t.cfg.Self {
		return false
	}
	w := sourced{r, origin.HistoryOf(d).SourceOf(r.Entry)}
	if w.source.Owner == t.cfg.Self && coveredBy(t.receipts.marks[t.cfg.Self], &w) == noEvidence {
		w.source = origin.Source{} // a damaged store can lack writes that its digest covers
	}
	return t.isObsolete(&w)
}

// judgesOf returns the peers to ask before r may replace a newer write. The newer write may have created the key again
// after r was deleted. Its owner would know that, and so would any peer that has stayed in contact.
func (t *topic) judgesOf(r gossipstate.Record, sender wire.ID) []wire.ID {
	if t.now.Sub(t.writtenAt(r.Entry)) < adoptStep {
		return nil
	}
	shown := t.state.Get(r.Entry.Key)
	switch {
	case !beatsNewer(r, shown):
		return nil
	case shown.Owner == r.Owner, writeOf(shown).Ending() == origin.Freed:
		return nil
	}
	return slices.DeleteFunc(append(t.node.Linked(), shown.Owner), func(id wire.ID) bool {
		return (id == sender && id != shown.Owner) || !t.canJudge(id)
	})
}

func (t *topic) canJudge(id wire.ID) bool {
	if id == t.cfg.Self || !t.node.Peer(id).Reviews || t.node.Lacks(id, t.name) {
		return false
	}
	return t.cfg.Follower || t.node.Table.Status(id) == liveness.Alive
}

func (t *topic) pinAgainst(r gossipstate.Record, against dispute) {
	p, pinned := t.pins.active.lookup(r.Entry.Key)
	if !pinned {
		shown := t.state.Get(r.Entry.Key)
		if shown.Entry == nil {
			shown = t.tombstoneOf(r)
		}
		d, _, _ := t.state.Digest(shown.Owner)
		p = t.newPin(shown, replaced, &d)
		p.kind = replaced
	}
	against.write = idOf(r)
	p.dispute, p.since = against, t.now
	t.setPin(p, Synced)
	t.hurryReview()
}

// disputed returns the held entries that p disputes.
func (t *topic) disputed(p pin) []gossipstate.Record {
	return slices.DeleteFunc(t.state.Writers(p.Entry.Key), func(r gossipstate.Record) bool {
		return !p.disputes(r) || writeOf(r).Ending() == origin.Freed
	})
}

// pursueDispute schedules the withdrawal of this node's own obsolete write. In other disputes it stops waiting for
// nodes that do not act in time.
func (t *topic) pursueDispute(p pin) {
	switch mine := t.state.GetOwned(t.cfg.Self, p.Entry.Key); {
	case p.dispute.ground == ownObsolete && slices.Contains(t.disputed(p), mine):
		if !slices.Contains(t.objected[mine.Owner], mine) {
			put(&t.objected, mine.Owner, append(t.objected[mine.Owner], mine))
		}
	case t.now.Sub(p.since) > t.settleTime():
		t.endDispute(p)
	case p.dispute.ground == unchecked && t.now.Sub(p.since) > adoptStep:
		linked := t.node.Linked()
		t.dismissJudges(p, func(id wire.ID) bool { return !slices.Contains(linked, id) || !t.canJudge(id) })
	}
}

// dismissJudges stops waiting for some judges, and ends the dispute if none is left.
func (t *topic) dismissJudges(p pin, done func(wire.ID) bool) {
	p.dispute.judges = slices.DeleteFunc(p.dispute.judges, done)
	t.pins.active.put(p)
	if len(p.dispute.judges) == 0 {
		t.endDispute(p)
	}
}

// confirmDisputed records which unchecked writes a peer holds too. A report from the pin's owner ends the dispute by
// itself.
func (t *topic) confirmDisputed(judge wire.ID, report *Report) {
	holds := func(r gossipstate.Record) bool {
		held, _ := t.state.Item(r.Owner)
		return slices.ContainsFunc(report.copies, func(c position) bool {
			return c.Owner == r.Owner && r.Entry.Version <= c.Version && c.Version <= held.Version
		})
	}
	for _, p := range t.pins.active.where(pin.hasDispute) {
		if p.dispute.ground == unchecked && slices.ContainsFunc(t.disputed(p), holds) {
			t.dismissJudges(p, func(id wire.ID) bool { return id == judge || judge == p.Owner })
		}
	}
}

// concedeForbidden ends the disputes about unchecked writes that new write rules are about to hide, because only a
// write that this node shows is pinned and adopted. Peers still refuse the write if it is obsolete.
func (t *topic) concedeForbidden() {
	forbidden := func(r gossipstate.Record) bool { return !t.permits(r.Owner, r.Entry.Key) }
	for _, p := range t.pins.active.where(pin.hasDispute) {
		if p.dispute.ground == unchecked && t.mayWrite(p.Entry.Key) && slices.ContainsFunc(t.disputed(p), forbidden) {
			t.endDispute(p)
		}
	}
}

func (t *topic) endDispute(p pin) {
	p.dispute = dispute{}
	t.pins.active.put(p)
	if t.hasSuccessor(p) {
		t.unpin(p, Synced)
	}
}
