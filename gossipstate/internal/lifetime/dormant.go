package lifetime

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the dormant copies of a node with time limits. An owner is dormant if it had been silent for so long, when
// the store was loaded, that all other nodes may have forgotten it. For example:
//
//  1. Node B stores a copy of A's state, and is switched off for more than half of ForgetAfter.
//  2. B starts, and sets A's copies aside. They are neither served nor readable.
//  3. If B hears a beat of A, or a peer offers A's copies, they become active again.
//  4. Otherwise B erases them and quarantines A, once A has been silent for ForgetAfter.

// Dormant is one copy of a dormant owner.
type Dormant struct {
	Topic string
	Copy  wire.Verified
	Known time.Time // when the owner was first seen; zero if unknown
}

type dormantOwner struct {
	copies []Dormant // the members topic first
	until  time.Time // when the owner is forgotten
}

// digest returns the digest of the copy on the members topic, or nil if there is none.
func (o *dormantOwner) digest() *wire.Digest {
	for i := range o.copies {
		if o.copies[i].Topic == wire.Members {
			return &o.copies[i].Copy.Update().Digest
		}
	}
	return nil
}

// SetAside keeps another owner's stored copy dormant if the owner, last heard at the given time, has been silent for
// long, and reports whether it did. The copy on members decides for all topics.
func (e *Engine) SetAside(c Dormant, heard, now time.Time) bool {
	d := &c.Copy.Update().Digest
	until, dormant := e.dormancy(heard, now)
	if c.Topic != wire.Members {
		_, isMember := e.members.state.Item(d.Owner)
		dormant = !isMember && !e.reader
	}
	if !dormant {
		return false
	}
	o := cmp.Or(e.forgotten.dormant[d.Owner], &dormantOwner{until: until})
	put(&e.forgotten.dormant, d.Owner, o)
	o.copies = append(o.copies, c)
	if c.Topic == wire.Members {
		o.until = until // only the timestamp of the copy on members is kept up to date
		put(&e.forgotten.anchors, d.BeatAnchor.Name(), d.Owner)
	}
	return true
}

// dormancy reports whether a stored copy starts dormant, and until when it is kept. A proof of life in the future means
// that the clock was wrong then or is wrong now, so it proves nothing.
func (e *Engine) dormancy(heard, now time.Time) (until time.Time, dormant bool) {
	switch after := e.cfg.ForgetAfter; {
	case e.cfg.KeepsKeys:
		return now.Add(after), false
	case heard.IsZero():
		return now.Add(after / 2), false
	case heard.After(now):
		return now.Add(after / 2), true
	default:
		return heard.Add(after), now.Sub(heard) > after/2
	}
}

// IsDormant reports whether owner has dormant copies.
func (e *Engine) IsDormant(owner wire.ID) bool { return e.forgotten.dormant[owner] != nil }

// TakeDormant removes and returns the dormant copies of owner.
func (e *Engine) TakeDormant(owner wire.ID) []Dormant {
	f := &e.forgotten
	o := f.dormant[owner]
	if o == nil {
		return nil
	}
	delete(f.dormant, owner)
	if d := o.digest(); d != nil && f.anchors[d.BeatAnchor.Name()] == owner {
		delete(f.anchors, d.BeatAnchor.Name())
	}
	return o.copies
}

// leave discards the dormant copies on a topic.
func (f *forgotten) leave(topic string) {
	for _, o := range f.dormant {
		o.copies = slices.DeleteFunc(o.copies, func(c Dormant) bool { return c.Topic == topic })
	}
}

// ProvenAlive returns the dormant owner that b proves to be alive, if there is one.
func (e *Engine) ProvenAlive(b wire.Beat, now time.Time) (owner wire.ID, ok bool) {
	f := &e.forgotten
	owner, ok = f.anchors[b.Anchor]
	return owner, ok && f.beatChecks.AllowN(now, 1) && liveness.Proves(f.dormant[owner].digest(), b)
}

// expireDormant quarantines the dormant owners that were not heard in time.
func (e *Engine) expireDormant() {
	var expired []wire.ID
	for owner, o := range e.forgotten.dormant {
		if !o.until.After(e.now) {
			expired = append(expired, owner)
		}
	}
	slices.SortFunc(expired, wire.ID.Compare)
	for _, owner := range expired {
		o := e.forgotten.dormant[owner]
		if d := o.digest(); d != nil {
			since := e.forgottenSince(o.until)
			e.addToQuarantine(gossipstate.Forgotten{Owner: owner, Generation: d.Generation, Version: d.Version, Since: since})
		}
		e.dropOwner(owner, Silent, keepAll)
	}
}

// forgottenSince returns the time from which a returning owner is told that it was forgotten. expired is when its
// retention ended.
//
// Normally that is expired itself. But if this node was down then, and for so long that running peers would have
// forgotten it too, the whole network may have been down, and no node has replaced the owner's keys. Telling every owner
// to give up its shared keys would leave nothing after a weekend without power. So each owner gets another ForgetAfter
// to return, even if this node restarts meanwhile.
func (e *Engine) forgottenSince(expired time.Time) time.Time {
	last, long := e.lastLife, e.cfg.ForgetAfter*7/8 // slightly less, because lastLife is stored only periodically
	if !last.IsZero() && last.Before(expired) && expired.Before(e.started) && e.started.Sub(last) >= long {
		return e.outageGraceEnd()
	}
	return expired
}

// outageGraceEnd returns the deadline for owners whose retention ended while this node was down. Their quarantine
// entries are recognized by having this value as Since.
func (e *Engine) outageGraceEnd() time.Time { return e.started.Add(e.cfg.ForgetAfter) }
