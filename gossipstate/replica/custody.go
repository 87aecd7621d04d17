// This file decides when a node of a trusted network forgets a silent owner: only after it has itself run for ForgetAfter without
// hearing it, and never while shared keys depend on the owner's copy. Nodes hold different topics and run at different times, so they
// publish their findings as notices; otherwise they would never again agree on the set of members.

package replica

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// maxForgetJitter spreads the nodes' decisions, so that most of them follow the first notice instead of writing their own. Guess.
	maxForgetJitter = 10 * time.Second
	// recorders is how many members publish a release even if another member already has. Guess.
	recorders = 2
	// maxForgets is how many owners one review forgets, so that their notices fit into the list.
	maxForgets = keeper.MaxNotices / 4
	// releaseGrace is how long a release stays published after its owner has returned, so that the owner can read it. Guess.
	releaseGrace = time.Minute

	downtimeRecord = "downtime" // see store.Store.SetLocal

	withdrewMessage = "peers had forgotten this node, so it has withdrawn its shared keys: they may have been deleted meanwhile"
)

// trusted reports whether this node is a member of a network whose peers are trusted not to fill its memory on purpose.
func (r *Replica) trusted() bool { return !r.follows && (r.cfg.Liveness.Trusting || r.gate != nil) }

// custody is the part of retention that applies in a trusted network. A follower uses only isNeeded.
type custody struct {
	forgetAfter, jitter time.Duration
	downtime            keeper.Downtime
	notices             noticeIndex
	unpublished         []keeper.Notice // releases that this node has yet to publish; at most keeper.MaxNotices

	withdrawn map[string]gossipstate.Version // by topic: the last release of this node that withdrawReleased has acted on

	next    time.Time // of the next review, unless the number of members changes
	members int
}

func newCustody(forgetAfter time.Duration) custody {
	return custody{forgetAfter: forgetAfter, jitter: rand.N(min(maxForgetJitter, forgetAfter/64)), withdrawn: map[string]gossipstate.Version{}}
}

// start records the outage that has just ended. lastLife is zero for a node that has not run before, and st may be nil.
func (c *custody) start(st *store.Store, lastLife, now time.Time) error {
	if st == nil || lastLife.IsZero() || lastLife.After(now) {
		c.downtime = c.downtime.With(time.Unix(0, 0), now)
		return nil
	}
	stored, err := st.Local(downtimeRecord)
	c.downtime = keeper.ParseDowntime(stored).With(lastLife, now)
	return cmp.Or(err, st.SetLocal(downtimeRecord, c.downtime.Encode()))
}

// claims returns the notices in which other members need a copy of owner, which was last heard at the given time.
func (c *custody) claims(v ownerView, owner gossipstate.ID, heard, now time.Time) []signedNotice {
	c.notices.refresh(v)
	return slices.DeleteFunc(slices.Clone(c.notices.needed[owner]), func(n signedNotice) bool {
		return n.by == v.self || now.Sub(v.live.Heard(n.by)) > c.forgetAfter || c.notices.isReleased(n.Notice, heard)
	})
}

// isNeeded reports whether another member needs a copy of owner.
func (c *custody) isNeeded(v ownerView, owner gossipstate.ID, heard, now time.Time) bool {
	return len(c.claims(v, owner, heard, now)) > 0
}

// review is what a node is to do about the silent owners, in this order.
type review struct {
	drop    []keeper.Notice        // copies that another member has released
	publish []gossipstate.Mutation // changes of this node's notices
	forget  []gossipstate.ID       // only after publish has succeeded

	retains   bool // shared keys depend on the copy of a silent owner
	undecided bool // retains may be incomplete

	needed []keeper.Notice
}

// due reports whether review may have a new result.
func (c *custody) due(v ownerView, now time.Time) bool {
	return !now.Before(c.next) || c.members != v.topics[wire.Members].items.Len() || len(c.unpublished) > 0
}

// review examines the silent owners. returned is whether peers have forgotten this node, and so were running while it was down.
func (c *custody) review(v ownerView, returned bool, now time.Time) (r review) {
	c.notices.refresh(v)
	c.next, c.members = now.Add(min(stampEvery, c.forgetAfter/stampsPerForget)), v.topics[wire.Members].items.Len()
	candidates := v.live.ForgetCandidates(now)
	released := slices.Concat(v.noticesOf(v.self, keeper.ReleasedKey), c.unpublished)
	for _, m := range v.live.Members(now) {
		heard := cmp.Or(m.Heard, m.Since)
		if m.Owner == v.self || v.isAuthority(m.Owner) || !keeper.LongSilent(heard, c.forgetAfter, now) {
			continue
		}
		c.next = now
		if !c.dispensable(v, m.Owner, heard, &r, now) || now.Sub(heard) <= c.forgetAfter || len(r.forget) == maxForgets {
			continue
		}
		member, _ := v.heldCopy(wire.Members, m.Owner)
		waited := min(c.downtime.Uptime(heard, now), c.downtime.Uptime(cmp.Or(v.live.Known(m.Owner), heard), now))
		if c.notices.isReleased(member, heard) || slices.Contains(candidates, m.Owner) && (returned || waited > c.forgetAfter+c.jitter) {
			r.forget, released = append(r.forget, m.Owner), append(released, c.releases(v, m.Owner, now)...)
		}
	}
	r.publish = append(v.noticeChange(keeper.NeededKey, r.needed), v.noticeChange(keeper.ReleasedKey, v.pruneReleases(released, now))...)
	return r
}

// dispensable reports whether no shared key on any topic depends on owner, and adds its findings to r.
func (c *custody) dispensable(v ownerView, owner gossipstate.ID, heard time.Time, r *review, now time.Time) bool {
	claims := c.claims(v, owner, heard, now)
	free := !slices.ContainsFunc(claims, func(n signedNotice) bool {
		ours, held := v.heldCopy(n.Topic, owner)
		return !held || !ours.Covers(n.Notice) // otherwise this node can judge for itself
	})
	for _, name := range slices.Sorted(maps.Keys(v.topics)) {
		ours, held := v.heldCopy(name, owner)
		if !held || name == wire.Members {
			continue
		}
		if now.Sub(heard) > c.forgetAfter && c.notices.isReleased(ours, heard) {
			r.drop = append(r.drop, ours)
			continue
		}
		tt := v.topics[name]
		remainder, known := tt.keeper.Remainder(tt.state, owner)
		if known && !remainder.Needed || !known && !tt.state.HasShared(owner) {
			continue
		}
		free, r.retains, r.undecided = false, r.retains || known, r.undecided || !known
		// One live member's notice is enough. Of several, the smallest member keeps its own.
		published := slices.Contains(c.notices.needed[owner], signedNotice{ours, v.self})
		if (known || published) && !slices.ContainsFunc(claims, func(n signedNotice) bool {
			return n.Covers(ours) && v.live.Status(n.by) == liveness.Alive && (!published || n.by.Compare(v.self) < 0)
		}) {
			r.needed = append(r.needed, ours)
		}
	}
	return free
}

// releases returns the notices that this node must publish when it forgets owner.
func (c *custody) releases(v ownerView, owner gossipstate.ID, now time.Time) (all []keeper.Notice) {
	c.notices.refresh(v)
	records := v.records(owner, now)
	for _, name := range slices.Sorted(maps.Keys(v.topics)) {
		n, held := v.heldCopy(name, owner)
		if held && (name == wire.Members || v.topics[name].state.HasShared(owner)) && (records || !c.notices.isReleased(n, v.live.Heard(owner))) {
			n.At = now.UnixMilli()
			all = append(all, n)
		}
	}
	return all
}

// record makes the next review publish releases.
func (c *custody) record(releases []keeper.Notice) {
	c.unpublished = append(c.unpublished, releases...)
	c.unpublished = c.unpublished[max(0, len(c.unpublished)-keeper.MaxNotices):]
}

// inherit takes over the releases of a member that is about to be dropped, if this node is one of its recorders.
func (c *custody) inherit(v ownerView, member gossipstate.ID, now time.Time) {
	if theirs := v.noticesOf(member, keeper.ReleasedKey); len(theirs) > 0 && v.records(member, now) {
		c.record(theirs)
	}
}

// records reports whether this node is among the first live members in an order that is specific to owner.
func (v ownerView) records(owner gossipstate.ID, now time.Time) bool {
	score := func(member gossipstate.ID) []byte { return new(sha256.Sum256(append(owner[:], member[:]...)))[:] }
	mine, ahead := score(v.self), 0
	for _, m := range v.live.Members(now) {
		if m.Status == liveness.Alive && m.Owner != owner && bytes.Compare(score(m.Owner), mine) < 0 && v.topicList(m.Owner) != nil {
			ahead++
		}
	}
	return ahead < recorders
}

// pruneReleases returns, oldest first, the latest release of each copy whose owner has not been heard since, or has only just returned.
// If there are too many, those on members go first, because they protect no deletion.
func (v ownerView) pruneReleases(all []keeper.Notice, now time.Time) (kept []keeper.Notice) {
	slices.SortStableFunc(all, func(a, b keeper.Notice) int { return cmp.Compare(a.At, b.At) })
	seen := map[copyKey]bool{}
	for _, n := range slices.Backward(all) {
		current := n.After(v.live.Heard(n.Owner)) || n.Topic != wire.Members && now.Sub(v.live.Known(n.Owner)) < releaseGrace
		if key := (copyKey{n.Topic, n.Owner}); !seen[key] && n.Owner != v.self && current {
			seen[key], kept = true, append(kept, n)
		}
	}
	slices.Reverse(kept)
	for i := 0; len(kept) > keeper.MaxNotices && i < len(kept)-maxForgets; { // running peers may not have followed the newest yet
		if kept[i].Topic == wire.Members {
			kept = slices.Delete(kept, i, i+1)
		} else {
			i++
		}
	}
	return kept
}

// releasedUpTo returns the version of this node's state on topic that peers have released after since, or 0. held is the digest of that
// state. Writes above that version never reached them.
func (c *custody) releasedUpTo(v ownerView, topic string, held *gossipstate.Digest, since time.Time) (version gossipstate.Version) {
	c.notices.refresh(v)
	for _, n := range c.notices.released[v.self] {
		if n.Topic == topic && n.After(since) && (held.Generation <= n.Generation || gossipstate.Includes(held, n.Generation, n.Version)) {
			version = max(version, n.Version)
		}
	}
	return version
}

// newlyReleased is releasedUpTo for a node that is already writing, because it found no peer at its start. Only a release from a long
// outage counts, and only if the present state continues the released one. It returns 0 for a release that has been acted on.
func (c *custody) newlyReleased(v ownerView, tt *topicState) (version gossipstate.Version) {
	c.notices.refresh(v)
	held, _, _ := tt.state.Digest(v.self)
	for _, n := range c.notices.released[v.self] {
		if n.Topic == tt.name && n.Version > c.withdrawn[tt.name] && c.downtime.OutageAt(time.UnixMilli(n.At)) >= c.forgetAfter/2 &&
			n.Generation < held.Generation && gossipstate.Includes(&held, n.Generation, n.Version) {
			version = max(version, n.Version)
		}
	}
	return version
}

// withdrawReleased gives up the shared keys on tt that peers released while this node was down: they have been adopted or deleted. No peer
// may get this node's copy before it has succeeded.
func (c *custody) withdrawReleased(t *loop, tt *topicState, now time.Time) error {
	if !t.retention.trusted || !t.me.Writable() || tt.name == wire.Members {
		return nil
	}
	upTo := c.newlyReleased(t.owners(), tt)
	if upTo == 0 {
		return nil
	}
	if withdrawals, deletions := tt.withdrawShared(upTo); len(withdrawals) > 0 {
		if _, err := t.commitForgetting(tt, withdrawals, gossipstate.ForgetAll, now); err != nil {
			return err
		}
		t.r.counters.add(CountForget, "withdrawn", uint64(len(withdrawals)))
		t.r.log.Warn(withdrewMessage, "topic", tt.name, "keys", len(withdrawals))
		if len(deletions) > 0 {
			if _, err := t.commit(tt, deletions, now); err != nil {
				return err
			}
		}
	}
	c.withdrawn[tt.name] = upTo
	return nil
}

// irreplaceable reports whether evicting a silent owner could lose shared keys that this node must keep.
func (v ownerView) irreplaceable(owner gossipstate.ID) bool {
	for _, tt := range v.topics {
		if left, known := tt.keeper.Remainder(tt.state, owner); v.trusted && (left.Needed || !known && tt.state.HasShared(owner)) {
			return true
		}
	}
	return false
}
