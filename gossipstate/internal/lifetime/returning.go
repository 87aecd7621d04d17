package lifetime

import (
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides which of its own shared keys a node gives up when it returns: those that other nodes may have
// deleted without keeping a tombstone for it. That is needed only if this node or other members do not review.
// For example, with time limits:
//
//  1. Node A writes key k, and is switched off for longer than ForgetAfter.
//  2. B deletes k. It forgets A, and later drops the tombstone.
//  3. A starts with k in its store. In the first sync, B reports that it has forgotten A.
//  4. A's store confirms the long absence, so A removes its earlier shared keys before it publishes its state.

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

// coveredVersion returns the version up to which the state with digest d is the same as the copy that n names.
func coveredVersion(d *wire.Digest, n keeper.Notice) wire.Version {
	if d.Generation <= n.Generation {
		return n.Version
	}
	return min(n.Version, gossipstate.VersionAt(d, n.Generation))
}

// ForgottenUpTo returns the version up to which this node must give up the shared keys of its state with digest d,
// because peers have forgotten it. Without time limits only a release notice shows that, since other peers may never
// have held the topic.
func (e *Engine) ForgottenUpTo(name string, d *wire.Digest) (version wire.Version) {
	switch {
	case name == wire.Members:
		return 0
	case !e.cfg.KeepsKeys && e.returned && d.Generation < e.node.Self.First: // keys that this process wrote stay
		return math.MaxUint64
	case !e.cfg.KeepsKeys:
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
		case outage < e.cfg.ForgetAfter/2: // this node was running behind a partition, and peers on its side may rely on its keys
		case e.topics[name].isGuarded(outage):
		default:
			version = max(version, coveredVersion(d, n.Notice))
		}
	}
	return version
}

// GiveUp calls commit if this node has shared keys on a topic that it must give up. Call it before the node signs a
// stored state again or sends its state to a peer. The keys leave no tombstones, which could beat newer values.
func (e *Engine) GiveUp(name string, commit func(Commit)) {
	t := e.topics[name]
	own, _, held := t.state.Digest(e.cfg.Self)
	if !held || !e.node.Self.Writable() {
		return
	}
	t.commitExclusion(commit)
	upTo := e.ForgottenUpTo(name, &own)
	if upTo <= t.own.gaveUpTo {
		return
	}
	c := Commit{Topic: name, Purpose: GiveUp, ForgetBefore: gossipstate.ForgetAll}
	for _, r := range t.sharedEntries(e.cfg.Self) {
		stillHides := e.cfg.KeepsKeys && !r.Live() && t.hidesOlder(r)
		if key := r.Entry.Key; r.Entry.Version <= upTo && !stillHides {
			put(&t.own.givingUp, key, true)
			t.protect(key)
			c.Mutations = append(c.Mutations, gossipstate.Mutation{Key: key, Withdraw: r.Live(), Delete: true, Clock: r.Entry.Clock})
		}
	}
	if len(c.Mutations) == 0 {
		t.own.gaveUpTo = upTo
		return
	}
	t.own.yielding = true
	commit(c)
	t.own.givingUp, t.own.yielding = nil, false
}
