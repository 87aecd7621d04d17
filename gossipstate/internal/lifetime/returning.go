package lifetime

// This file decides which of its own shared keys a node gives up when it returns: those that other nodes may have
// deleted without keeping a tombstone for it.

import (
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// WasLongOffline reports whether, according to its store, this node was offline for so long that peers may have
// forgotten it.
func (e *Engine) WasLongOffline(now time.Time) bool {
	offline := now.Sub(e.lastLife)
	return offline < 0 || offline >= e.cfg.ForgetAfter/2
}

// ToldForgotten handles a peer's claim that it has forgotten this node, and returns a label for counting it, or "". The
// claim counts only before the first publication, and only if the store agrees that this node was offline for long.
// Otherwise any peer could make it give up its keys.
func (e *Engine) ToldForgotten(claim *wire.Forgotten, now time.Time) string {
	switch {
	case claim == nil, e.node.Self.Published, e.returned:
		return ""
	case !e.WasLongOffline(now):
		return "disbelieved"
	}
	e.returned = true
	return "told"
}

// Returned reports whether ToldForgotten has accepted a claim.
func (e *Engine) Returned() bool { return e.returned }

// coveredVersion returns the version up to which the state under d is the same as the copy that n names.
func coveredVersion(d *wire.Digest, n keeper.Notice) wire.Version {
	if d.Generation <= n.Generation {
		return n.Version
	}
	return min(n.Version, gossipstate.VersionAt(d, n.Generation))
}

// ForgottenUpTo returns the version up to which this node must give up the shared keys of its state under d, because
// peers have forgotten it. In a trusted network only a release shows that: other peers may never have held the topic.
func (e *Engine) ForgottenUpTo(name string, d *wire.Digest) (version wire.Version) {
	switch {
	case name == wire.Members:
		return 0
	case !e.cfg.Trusted && e.returned && d.Generation < e.node.Self.First: // keys that this process wrote stay
		return math.MaxUint64
	case !e.cfg.Trusted:
		return 0
	}
	for _, n := range e.notices().released[e.cfg.Self] {
		outage := e.downtime.OutageAt(time.UnixMilli(n.At))
		if e.returned {
			outage = max(outage, e.started.Sub(e.lastLife))
		}
		outage = min(outage, e.started.Sub(e.heardByPeers))
		switch {
		case n.Topic != name, !n.After(e.heardByPeers):
		case outage < e.cfg.ForgetAfter/2: // it was running behind a partition, whose other side may rely on it
		case gossipstate.Includes(d, n.Generation, n.Version) && e.topics[name].awaited(outage):
		default:
			version = max(version, coveredVersion(d, n.Notice))
		}
	}
	return version
}

// bindingOf returns the handover that covers most of the state under d, with Version set to how much. It returns the
// zero value if there is none.
func (t *topic) bindingOf(d *wire.Digest) (binding handover) {
	all := t.knownHandovers(d.Owner)
	if own := t.handovers.pending[d.Owner]; own.wait == nil && own.After(t.now.Add(-3*t.settleTime())) {
		own.by = t.cfg.Self // this node is about to publish it
		all = append(slices.Clip(all), own)
	}
	for _, h := range all {
		if d.Owner == t.cfg.Self && !noticeOf(t.name, d).Covers(h.Notice) {
			continue // this node has never signed that state, or has yet to renew a stored one
		}
		h.forked = coveredVersion(d, h.Notice) < h.Version
		if h.Version = coveredVersion(d, h.Notice); h.Binding && h.Version > binding.Version && t.mayHaveRetired(d.Owner) {
			binding = h
		}
	}
	return binding
}

// mayHaveRetired reports whether the access list supports another member's claim that owner was once retired.
func (e *Engine) mayHaveRetired(owner wire.ID) bool {
	if e.access == nil {
		return false
	}
	_, ephemeral := e.access.Ephemeral(owner)
	return ephemeral || e.access.Retired(owner)
}

// binds reports whether h applies to key. A member must not remove by a handover what it could not delete.
func (t *topic) binds(h *handover, key string) bool {
	if h.Version == 0 || !gossipstate.Shared(t.name, key) {
		return false
	}
	writers := t.access.Writers()
	return writers.Allow(h.by, key) || !writers.Allow(h.Owner, key) || t.isAuthority(h.by)
}

// stillClaims reports whether an update would bring back a readmitted owner's state that was handed over.
func (t *topic) stillClaims(u *wire.Update) bool {
	h := t.bindingOf(&u.Digest)
	if _, held := t.state.Item(u.Digest.Owner); held || h.Version == 0 || !t.node.Peer(h.Owner).Settles {
		return false
	}
	claims, namesSelf := u.Digest.Floor <= h.Version, handoverKey(t.cfg.Self) // giving up raises the floor
	for i := range u.Entries {
		switch e := &u.Entries[i]; {
		case e.Version <= h.Version:
			claims = claims || t.binds(&h, e.Key)
		case e.Key == namesSelf && h.by == t.cfg.Self:
			if theirs, _ := parseHandover(e.Value); t.hasYetToGiveUp(&theirs) {
				return false // each has handed the other's keys over, and would wait for the other forever
			}
		}
	}
	if claims && t.isPublisherSilent(&h) {
		t.queueHandover(h) // the owner gives up its keys only when it sees a handover
	}
	return claims
}

// predatesHandover reports whether d is older than a copy that has been dropped. Any member can claim that, so it does
// not count once the owner has been back for long enough to spread its present state.
func (t *topic) predatesHandover(d *wire.Digest) bool {
	if _, held := t.state.Item(d.Owner); held {
		return false
	}
	if t.node.Table.Status(d.Owner) == liveness.Alive && t.now.Sub(t.node.Table.Known(d.Owner)) > 2*t.settleTime() {
		return false
	}
	newer := func(h handover) bool {
		return h.includes(d.Generation, d.Version) && !noticeOf(t.name, d).Covers(h.Notice)
	}
	return newer(t.handovers.pending[d.Owner]) || slices.ContainsFunc(t.handovers.of[d.Owner], newer)
}

// hasYetToGiveUp reports whether h, a handover of this node's own keys, binds a state that it still has.
func (t *topic) hasYetToGiveUp(h *handover) bool {
	own, _, held := t.state.Digest(t.cfg.Self)
	return h.Binding && held && own.Floor <= coveredVersion(&own, h.Notice)
}

// GiveUp calls commit if this node has shared keys on a topic that it must give up. Call it before the node signs a
// stored state again or sends its state to a peer. The keys leave no tombstones, which could beat newer values.
func (e *Engine) GiveUp(name string, commit func(Commit)) {
	t := e.topics[name]
	own, _, held := t.state.Digest(e.cfg.Self)
	if !held || !e.node.Self.Writable() {
		return
	}
	h := t.bindingOf(&own)
	first := h.Version > 0 && own.Floor <= h.Version // peers refuse this state, even if it has no such key any more
	if t.own.bound = first || h.Version > t.own.gaveUpTo; t.own.bound && h.wait.done {
		t.giveUpHandedOver(&h, first, commit)
	} else if upTo := e.ForgottenUpTo(name, &own); upTo > t.own.gaveUpTo {
		forgotten := func(r gossipstate.Record) bool {
			return r.Entry.Version <= upTo && gossipstate.Shared(name, r.Entry.Key)
		}
		t.giveUp(Commit{Purpose: GiveUp}, upTo, forgotten, func(c Commit) {
			if t.awaited(t.started.Sub(t.lastLife)) { // few can have been deleted; their keeper may have just been dropped
				t.pins.withheld = t.now
			}
			commit(c)
		})
	}
	if own.Generation < e.node.Self.First && e.cfg.Trusted { // peers may have dropped the tombstones of these values
		if overdue := t.withdrawals(); len(overdue) > 0 {
			commit(t.commit(Withdraw, overdue))
		}
	}
}

// giveUpHandedOver gives up what h covers. first is whether this node has not done so before.
func (t *topic) giveUpHandedOver(h *handover, first bool, commit func(Commit)) {
	c := Commit{Purpose: HandOver}
	if first { // the floor rises only past a tombstone
		c.Mutations = []gossipstate.Mutation{{Key: HandoverPrefix, Delete: true, Clock: 1}}
	}
	vouched := t.vouchesAloneFor(h.Version)
	stale := func(r gossipstate.Record) bool { return t.isHandedOver(r, h, first, len(vouched) > 0) }
	if !slices.Contains(vouched, h.by) {
		t.giveUp(c, h.Version, stale, commit)
		return
	}
	// Each has handed the other's keys over, and relied on its own copies of them. Those are signed again instead.
	for _, r := range t.state.ListOwned(t.cfg.Self, "") {
		if e := r.Entry; r.Live() && stale(r) {
			c.Mutations = append(c.Mutations, gossipstate.Mutation{
				Key: e.Key, Value: e.Value, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires,
				Ext: e.Ext, Clock: e.Clock,
			})
		}
	}
	t.giveUp(c, h.Version, func(r gossipstate.Record) bool { return !r.Live() && stale(r) }, commit)
}

// isHandedOver reports whether h makes this node give up its entry r. vouches is whether another retired owner relies
// on the copies that it has adopted since.
func (t *topic) isHandedOver(r gossipstate.Record, h *handover, first, vouches bool) bool {
	switch {
	case !t.binds(h, r.Entry.Key):
		return false
	case r.Entry.Version <= h.Version:
		return true
	case !first:
		return false
	case r.Author() == t.cfg.Self:
		return h.forked && int64(r.Entry.Written) < h.At // recovery gives old writes new versions
	}
	// While this node was no member, all others looked dead to it, and it may have adopted their keys.
	inTouch := t.own.inTouchFrom != 0 && r.Entry.Version >= t.own.inTouchFrom
	return !vouches && !inTouch
}

// vouchesAloneFor returns, in no particular order, the retired owners whose keys this node has handed over after the
// given version, and no other holder has.
func (t *topic) vouchesAloneFor(since wire.Version) (owners []wire.ID) {
	for owner, h := range t.handovers.pending {
		if h.Binding && h.wait == nil && !t.isObsolete(owner, h) {
			owners = append(owners, owner)
		}
	}
	for r := range t.state.ScanOwned(t.cfg.Self, HandoverPrefix, "") {
		h, ok := parseHandover(r.Entry.Value)
		if !ok || !h.Binding || r.Entry.Version <= since {
			continue
		}
		seconded := func(other handover) bool { return other.by != t.cfg.Self && other.implies(&h) }
		if !slices.ContainsFunc(t.handovers.of[h.Owner], seconded) {
			owners = append(owners, h.Owner)
		}
	}
	return owners
}

// giveUp completes c with the removal of the stale entries of this node, and commits it.
func (t *topic) giveUp(c Commit, upTo wire.Version, stale func(gossipstate.Record) bool, commit func(Commit)) {
	c.Topic, c.ForgetBefore, t.own.givingUp = t.name, gossipstate.ForgetAll, map[string]bool{}
	for _, r := range t.state.ListOwned(t.cfg.Self, "") {
		if e := r.Entry; stale(r) && (r.Live() || !t.cfg.Trusted || !t.hidesOlder(r)) {
			t.own.givingUp[e.Key] = true
			t.protect(e.Key)
			c.Mutations = append(c.Mutations, gossipstate.Mutation{Key: e.Key, Withdraw: r.Live(), Delete: true, Clock: e.Clock})
		}
	}
	if len(c.Mutations) == 0 {
		t.own.gaveUpTo = upTo
	} else {
		commit(c)
	}
	t.own.givingUp = nil
}
