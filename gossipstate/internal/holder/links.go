// This file tracks the connected peers and their sketches, and the results of syncs and pulls.

package holder

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Link is the state of one connected peer.
type Link struct {
	*policy.Peer
	Salt wire.Salt // this node's half of the link key, fixed while the peer is connected

	key      reconcile.Key                // zero until the peer's salt is known
	sketches map[*Topic]*reconcile.Sketch // created on first use
	synced   map[string]time.Time         // when each topic was last synced completely
	admitsUs bool                         // the latest sync with the peer has succeeded
	tried    bool                         // a sync with the peer has failed or was complete
	since    time.Time                    // when the peer connected
	started  bool                         // at the end of the latest complete sync, the peer had given a proof of life since then

	slow        SlowLink
	sendsSlowly bool // the latest long transfer to the peer was slow

	// wasted counts the bytes of non-members' state that this node's syncs received from the peer, minus the bytes spent since then
	// on requesting owners by name.
	wasted int
}

// AddLink adds a peer that has connected. salt must be secret and random.
func (h *Holder) AddLink(peer wire.ID, salt wire.Salt) *Link {
	l := &Link{Peer: policy.NewPeer(peer), Salt: salt, since: h.env.Now()}
	h.links[peer] = l
	h.Peers.Add(l.Peer)
	return l
}

// RemoveLink removes a peer that has disconnected.
func (h *Holder) RemoveLink(l *Link) {
	delete(h.links, l.Owner)
	h.Peers.Remove(l.Owner)
	h.LoseSource(l.Owner)
	l.DropSketches()
}

// PolicyView returns the input of the decisions in package policy.
func (v *View) PolicyView(now time.Time) policy.View {
	p := v.policyView
	p.Now, p.Peers, p.Starvation = now, v.Peers, v.Meter.Starvation(now)
	p.CatchingUp, p.Downloading = v.catchesUpElsewhere(nil), len(v.downloadsBefore(nil)) > 0
	return p
}

// randomLink returns a random link that takes syncs and satisfies ok, or nil.
func (h *Holder) randomLink(ok func(*Link) bool) *Link {
	if p := h.Peers.Random(h.rng, func(p *policy.Peer) bool { return ok(h.links[p.Owner]) }); p != nil {
		return h.links[p.Owner]
	}
	return nil
}

// Sample returns at most n elements of all, chosen at random, in their original order.
func Sample[T any](rng *rand.Rand, all []T, n int) []T {
	if len(all) <= n {
		return all
	}
	indexes := rng.Perm(len(all))[:n]
	slices.Sort(indexes)
	chosen := make([]T, n)
	for i, index := range indexes {
		chosen[i] = all[index]
	}
	return chosen
}

// SyncEnded records the result of a sync that this node has started. s is nil if its stream could not be opened, and
// refused is whether the peer ended it because this node is not a member. If resume is true, the driver must run another
// sync with the peer at once.
func (h *Holder) SyncEnded(l *Link, s *Sync, ok, refused bool, now time.Time) (resume bool) {
	result := s.Result(ok)
	switch {
	case h.Reads(): // the sync began before this node knew that it is a reader
	case ok && h.syncEndsRefusal(l.Owner):
		h.setRefused(false)
	case refused && h.cfg.Follower:
		h.setRefused(true)
	case refused && h.access.list == nil: // a node with a list learns of a refusal in the access exchange
		h.RefusedBy(l.Owner, nil)
	}
	l.admitsUs = ok
	if s != nil {
		l.wasted += s.wasted
	}
	switch {
	case !ok:
		l.tried = true
		h.Contact.Lost(l.Owner)
	case !result.Truncated:
		l.tried = true
		l.noteSynced(s.ours, now)
		h.syncedFully(now)
	}
	return h.Syncs.Done(h.PolicyView(now), l.Peer, result)
}

// HasSynced reports whether a sync of all topics has ended well, whichever side began it.
func (v *View) HasSynced() bool { return v.recovery.synced }

// noteSynced records a complete sync of topics. l may be nil.
func (l *Link) noteSynced(topics []wire.SyncSummary, now time.Time) {
	if l == nil {
		return
	}
	if l.synced == nil {
		l.synced = map[string]time.Time{}
	}
	for _, sum := range topics {
		l.synced[sum.Topic] = now
	}
}

// SyncedAt returns when tt was last synced with the peer, or the zero time if it has not been since this node joined it.
func (l *Link) SyncedAt(tt *Topic) time.Time {
	if at := l.synced[tt.Name]; !at.Before(tt.began) {
		return at
	}
	return time.Time{}
}

// requestPull schedules a pull of owner's copy at due, first from the peer from. It reports whether the pull is pending.
func (h *Holder) requestPull(tt *Topic, owner gossipstate.ID, from gossipstate.ID, due time.Time) bool {
	if !h.pulls.Has(tt.Key(owner)) && h.Flagged(owner) {
		h.count(countPull, "flagged") // periodic syncs fetch what it signs
		return false
	}
	if !h.pulls.Request(h.PolicyView(h.env.Now()), tt.Key(owner), from, due) {
		h.count(countPull, "refused")
		return false
	}
	return true
}

// Pull is a request for one owner's copy that the driver must send, and whose end it must report to PullEnded.
type Pull struct {
	policy.PullAttempt
	Want wire.Want
}

// Pulls returns the pending pulls.
func (h *Holder) Pulls() *policy.Pulls { return h.pulls }

// PullsDue returns the pulls to start now.
func (h *Holder) PullsDue(now time.Time) (due []Pull) {
	v := h.PolicyView(now)
	v.Lacks = func(k policy.Key) bool { return h.Lists.Lacks(k.Owner, k.Topic) }
	v.Arriving = func(k policy.Key) bool { return h.fetchesElsewhere(nil, k) }
	for _, a := range h.pulls.Due(v) {
		want := h.topics[a.Topic].wantOf(a.Owner, a.From)
		if a.Snapshot {
			want.Version = 0 // with a generation, that tells the owner of a possible fork
		}
		due = append(due, Pull{a, want})
	}
	return due
}

// PullEnded records the result of a pull.
func (h *Holder) PullEnded(p Pull, result policy.SessionResult, now time.Time) {
	if (result.OK && result.Repaired > 0) || result.Staged > 0 {
		h.count(countPull, "ok")
	} else {
		h.count(countPull, "failed")
	}
	var held *gossipstate.Digest
	if d, _, ok := h.topics[p.Topic].State.Digest(p.Owner); ok {
		held = &d
	}
	h.pulls.Done(p.PullAttempt, result, held, now)
	switch {
	case !result.OK, result.Truncated, result.Repaired+result.Staged > 0: // the peer may have more
	case p.Recovery, h.Memory.Rejects(p.Topic, p.Owner): // this node has refused what the peer has
	case slices.ContainsFunc(h.Life.Refused(p.Topic), func(it wire.Item) bool { return it.Owner == p.Owner }): // as obsolete
	case h.Memory.NoteNotOffered(p.Key, p.From):
		h.pulls.Drop(p.Key) // checkMemory asks the next peer that has offered the copy
	}
}

// maxSketched is how many links may have sketches. Beyond that, an idle link loses them, and its next session rebuilds them in
// time proportional to the number of owners. The value is a guess: it exceeds the number of neighbours, and each link costs
// 0.3 MiB with 16,384 owners.
const maxSketched = 64

// setKey derives the link key from both salts. The key does not change while both sides stay connected.
func (l *Link) setKey(self gossipstate.ID, theirs wire.Salt) {
	if key := reconcile.LinkKey(self, l.Salt, l.Owner, theirs); l.key != key {
		l.DropSketches()
		l.key = key
	}
}

// Sketch returns the sketch of a topic for l and creates it if necessary. l must have a key.
func (h *Holder) Sketch(l *Link, tt *Topic) *reconcile.Sketch {
	if k := l.sketches[tt]; k != nil {
		return k
	}
	if l.sketches == nil {
		h.evictSketches()
		l.sketches = map[*Topic]*reconcile.Sketch{}
	}
	k := tt.items.Link(l.key, h.cfg.SketchCells(tt.items.Len()))
	l.sketches[tt] = k
	return k
}

// evictSketches drops the sketches of one idle link if maxSketched links have some.
func (h *Holder) evictSketches() {
	sketched := 0
	var idle *Link
	for _, l := range h.links {
		if l.sketches == nil {
			continue
		}
		sketched++
		if l.Stream == nil && !l.InSession() && (idle == nil || l.Owner.Compare(idle.Owner) < 0) {
			idle = l
		}
	}
	if sketched >= maxSketched && idle != nil {
		idle.DropSketches()
	}
}

// DropSketches stops updating the sketches of l and frees them.
func (l *Link) DropSketches() {
	for tt, k := range l.sketches {
		tt.items.Unlink(k)
	}
	l.sketches = nil
}
