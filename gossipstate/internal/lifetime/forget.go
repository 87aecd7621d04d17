package lifetime

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides when a node without time limits forgets a silent owner: only after the node has itself run for
// ForgetAfter without hearing the owner, and never while shared keys depend on the owner's copy. For example:
//
//  1. Node A writes key k, B copies it, and A goes silent.
//  2. While no node has adopted k, B keeps A's copy, and publishes a notice that it is needed.
//  3. k is adopted, and B has run for ForgetAfter without hearing A. B publishes a release, and then forgets A.
//  4. C, which was switched off for most of that time, reads the release and forgets A too.
//
// Nodes hold different topics and run at different times, so without the notices they would never again agree on the
// set of members.

const (
	// maxForgetJitter spreads the nodes' decisions, so that most follow the first notice instead of writing their own. Guess.
	maxForgetJitter = 10 * time.Second
	// recorders is how many members publish a release even if another member already has. Guess.
	recorders = 2
	// maxForgets is how many owners one review forgets, so that their notices fit into the list.
	maxForgets = keeper.MaxNotices / 4
	// releaseGrace is how long a release stays published after its owner has returned, so that the owner can read it. Guess.
	releaseGrace = time.Minute
)

// custody is the state of the reviews of silent owners.
type custody struct {
	jitter          time.Duration
	index           noticeIndex
	unpublished     []keeper.Notice // releases that this node has yet to publish; at most keeper.MaxNotices
	next, notBefore time.Time       // of the next review
	needed          []keeper.Notice // for this node to publish
}

// record queues releases for publication, and makes the next review due at once.
func (c *custody) record(releases []keeper.Notice) {
	c.unpublished = append(c.unpublished, releases...)
	c.unpublished = c.unpublished[max(0, len(c.unpublished)-keeper.MaxNotices):]
	c.next, c.notBefore = time.Time{}, time.Time{}
}

func (e *Engine) reviewEvery() time.Duration { return min(time.Minute, e.cfg.ForgetAfter/16) }

// reviewSilent publishes this node's notices, and then forgets the owners that it has released.
func (e *Engine) reviewSilent(commit func(Commit)) {
	c := &e.custody
	if !e.cfg.KeepsKeys || !e.keeping() || !e.due(&c.notBefore, policy.MaintainEvery) || !e.due(&c.next, e.reviewEvery()) {
		return
	}
	c.needed = nil
	released := slices.Concat(keeper.ParseNotices(e.published(e.cfg.Self, keeper.ReleasedKey)), c.unpublished)
	candidates := e.node.Table.ForgetCandidates(e.now)
	var forget []wire.ID
	for m := range e.node.Table.All() {
		heard := cmp.Or(m.Heard, m.Since)
		if m.Owner == e.cfg.Self || e.isAuthority(m.Owner) || !keeper.LongSilent(heard, e.cfg.ForgetAfter, e.now) {
			continue
		}
		c.next = e.now
		if e.dispensable(m.Owner, heard) && e.timeIsOver(m.Owner, heard, candidates) && len(forget) < maxForgets {
			forget, released = append(forget, m.Owner), append(released, e.releases(m.Owner)...)
		}
	}
	released = e.pruneReleases(released)
	changes := append(e.noticeChange(keeper.NeededKey, c.needed), e.noticeChange(keeper.ReleasedKey, released)...)
	commit(e.members.commit(Announce, changes))
	if e.noticeChange(keeper.ReleasedKey, released) != nil { // the commit has failed
		c.next = e.now
		return
	}
	c.unpublished = nil
	for _, owner := range forget {
		e.forget(owner, e.now, Silent)
	}
}

// timeIsOver reports whether an owner has been silent for long enough to be forgotten.
func (e *Engine) timeIsOver(owner wire.ID, heard time.Time, candidates []wire.ID) bool {
	member, _ := e.members.heldCopy(owner)
	switch {
	case e.now.Sub(heard) <= e.cfg.ForgetAfter:
		return false
	case e.isReleased(member, heard):
		return true
	case !slices.Contains(candidates, owner), e.clock().Suspect():
		return false
	case e.returned: // peers were running while this node was down
		return true
	}
	return e.downtime.Uptime(later(heard, e.node.Table.Known(owner)), e.now) > e.cfg.ForgetAfter+e.custody.jitter
}

// dispensable reports whether no shared key on any topic depends on owner.
func (e *Engine) dispensable(owner wire.ID, heard time.Time) bool {
	claims := e.claims(owner, heard)
	free := !slices.ContainsFunc(claims, func(n signedNotice) bool {
		ours, held := e.topics[n.Topic].heldCopy(owner)
		return !held || !ours.Covers(n.Notice) // otherwise this node can judge for itself
	})
	for _, t := range e.sorted {
		if t.reviewCopy(owner, heard, claims) {
			free = false
		}
	}
	return free
}

// reviewCopy reports whether shared keys depend on a silent owner's copy. It drops one that another member has released.
func (t *topic) reviewCopy(owner wire.ID, heard time.Time, claims []signedNotice) bool {
	ours, held := t.heldCopy(owner)
	if !held {
		return false
	}
	if silence := t.now.Sub(heard); silence > t.cfg.ForgetAfter && t.isReleased(ours, heard) {
		if t.isGuarded(silence) {
			t.drop(owner, Silent, keepAll)
		} else {
			t.drop(owner, Silent, keepUntilReview)
		}
		return false
	}
	if t.isDeadBranch(ours, heard, claims) {
		t.drop(owner, Silent, keepAll) // the holders adopt what the newer copy lacks
		return false
	}
	needed, certain := t.needs(owner)
	if !needed && t.hidesNeededBranch(owner, claims) {
		t.drop(owner, Silent, keepAll) // the next sync fetches that branch
		return true
	}
	if !needed {
		return false
	}
	if t.mustClaim(ours, certain, claims) {
		t.custody.needed = append(t.custody.needed, ours)
	}
	return true
}

// isDeadBranch reports whether another member keeps a later generation of a silent owner, which syncs have not
// delivered because it lacks writes that this node's copy has. Only the owner could merge the two.
func (t *topic) isDeadBranch(ours keeper.Notice, heard time.Time, claims []signedNotice) bool {
	if t.now.Sub(heard) <= t.cfg.ForgetAfter || t.now.Sub(t.started) < t.settleTime() {
		return false
	}
	if t.cfg.Follower && t.hidesNeededBranch(ours.Owner, claims) {
		return true // a follower cannot pass its later generation on to the members
	}
	return slices.ContainsFunc(claims, func(n signedNotice) bool { return n.Topic == t.name && n.Generation > ours.Generation })
}

// hidesNeededBranch reports whether another member needs an earlier generation of a silent owner, with writes that this
// node's copy lacks. A release of this node's copy would cover that one too.
func (t *topic) hidesNeededBranch(owner wire.ID, claims []signedNotice) bool {
	d, _, _ := t.state.Digest(owner)
	return slices.ContainsFunc(claims, func(n signedNotice) bool {
		return n.Topic == t.name && n.Generation < d.Generation && !gossipstate.Includes(&d, n.Generation, n.Version)
	})
}

// mustClaim reports whether this node must publish that a copy is needed. One live member's notice is enough. If
// several have published one, the member with the smallest ID keeps its notice.
func (e *Engine) mustClaim(ours keeper.Notice, certain bool, claims []signedNotice) bool {
	published := slices.Contains(e.notices().needed[ours.Owner], signedNotice{ours, e.cfg.Self})
	for _, n := range claims {
		if !n.Covers(ours) || e.node.Table.Status(n.by) != liveness.Alive {
			continue
		}
		if !published || n.by.Compare(e.cfg.Self) < 0 {
			return false
		}
	}
	return certain || published
}

// forgetUnheard forgets silent owners on a follower. A follower may have no member to ask for beats, so it also waits
// for a member's release, or until digests on members are overdue. A running owner signs one before its beat chain
// ends, and the follower allows for missing one.
func (e *Engine) forgetUnheard() {
	if !e.due(&e.custody.notBefore, e.reviewEvery()) {
		return
	}
	for _, item := range e.members.state.Items() {
		d, _, _ := e.members.state.Digest(item.Owner)
		chain := d.BeatInterval * time.Duration(d.BeatLength)
		if d.Status == wire.Leaving {
			chain = 0
		}
		heard := e.node.Table.Heard(d.Owner)
		if heard.IsZero() || e.now.Sub(heard) <= e.cfg.ForgetAfter {
			continue
		}
		claims := e.claims(d.Owner, heard)
		for _, t := range e.sorted {
			if ours, held := t.heldCopy(d.Owner); held && t.isDeadBranch(ours, heard, claims) {
				t.drop(d.Owner, Silent, keepAll)
			}
		}
		timedOut := e.now.Sub(heard) > 2*chain && len(claims) == 0 && !e.mayHaveBeenOffTogether(d.Owner, heard)
		if timedOut || e.holdersHaveReleased(&d, heard) {
			e.forget(d.Owner, e.now, Silent)
		}
	}
}

// mayHaveBeenOffTogether reports whether a writer of shared keys was silent only while this node was down. The members keep its
// copy after an outage of the whole network.
func (e *Engine) mayHaveBeenOffTogether(owner wire.ID, heard time.Time) bool {
	if !e.cfg.KeepsKeys || e.downtime.Uptime(heard, e.now) > e.cfg.ForgetAfter {
		return false
	}
	return slices.ContainsFunc(e.sorted, func(t *topic) bool { return t.state.HasShared(owner) })
}

// holdersHaveReleased reports whether the members with which a follower syncs have forgotten the owner of d.
func (e *Engine) holdersHaveReleased(d *wire.Digest, heard time.Time) bool {
	if !e.isReleased(noticeOf(wire.Members, d), heard) || len(e.notices().needed[d.Owner]) > 0 {
		return false
	}
	for _, t := range e.sorted {
		if e.now.Sub(t.reviews.synced) > e.settleTime() {
			return false // the release may come from a member that does not hold the topic
		}
	}
	return true
}
