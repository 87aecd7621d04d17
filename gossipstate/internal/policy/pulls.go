// This file schedules pulls, which fetch one owner's copy after a gap in its rumors.

package policy

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// PullHold is how long a rumor that arrived out of order waits for its predecessor before the gap is pulled.
	PullHold = 100 * time.Millisecond
	// PullBackoffMin is the delay after the first failed attempt. It doubles up to PullBackoffMax.
	PullBackoffMin = time.Second
	PullBackoffMax = 5 * time.Minute
	// MaxPulls is how many pulls may be pending. Periodic syncs fetch the other owners.
	MaxPulls = 1024
	// MaxPullTries is how many attempts a pull gets before it is left to periodic syncs.
	MaxPullTries = 8
)

// pull is one pending pull. At most one attempt runs at a time.
type pull struct {
	key        Key
	from       wire.ID // the peer that announced the missing version
	due        time.Time
	backoff    time.Duration
	tries      int
	mismatches int // root mismatches: after one the delta is requested again, after two the snapshot
	running    bool
	newest     *wire.Digest // the newest digest seen while the copy lags, or nil
	refused    wire.Item    // a digest that lacks writes which this node holds; zero if there is none
	forked     bool         // that digest claims to include them, so only a request for the snapshot alerts the owner
}

func (p *pull) isRecovery() bool { return p.refused.Generation != 0 }

// lags reports whether a newer digest than held has been seen. held is nil if there is no copy.
func (p *pull) lags(held *wire.Digest) bool {
	return p.newest != nil && (held == nil || held.Compare(p.newest) < 0)
}

// Pulls decides which owner to fetch from which peer, and when. Make one with NewPulls.
type Pulls struct {
	rng     *rand.Rand
	byKey   map[Key]*pull
	queue   []*pull // oldest first
	running int     // attempts, including those of pulls that have been dropped since
}

// NewPulls returns an empty schedule that chooses peers with rng.
func NewPulls(rng *rand.Rand) *Pulls { return &Pulls{rng: rng, byKey: map[Key]*pull{}} }

// Len returns the number of pending pulls, including the running ones.
func (ps *Pulls) Len() int { return len(ps.queue) }

// Running returns the number of attempts in progress.
func (ps *Pulls) Running() int { return ps.running }

// Has reports whether a pull of key is pending.
func (ps *Pulls) Has(key Key) bool { return ps.byKey[key] != nil }

// Request schedules a pull of key at due, first from the peer from. A pull that is already pending is left unchanged. Request
// reports whether the pull is pending, which is false if the queue is full.
func (ps *Pulls) Request(v View, key Key, from wire.ID, due time.Time) bool {
	if ps.Has(key) {
		return true
	}
	if ps.Len() >= v.share(key.Owner, MaxPulls) {
		return false
	}
	p := &pull{key: key, from: from, due: due, backoff: PullBackoffMin / 2}
	ps.byKey[key], ps.queue = p, append(ps.queue, p)
	return true
}

// GapDelay returns the delay for the pull of the gap that u revealed. An announcement, which has no entries, is pulled at once.
func GapDelay(u *wire.Update) time.Duration {
	if len(u.Entries) > 0 {
		return PullHold
	}
	return 0
}

// Gap records d as a version that the pending pull of key must reach. It reports whether d is the newest digest seen.
func (ps *Pulls) Gap(key Key, d wire.Digest) bool {
	p := ps.byKey[key]
	if p == nil || p.newest != nil && d.Compare(p.newest) <= 0 {
		return false
	}
	p.newest = &d
	return true
}

// snapshotAfter is the number of root mismatches after which a pull asks for the snapshot.
const snapshotAfter = 2

// Mismatch records a root mismatch for the pending pull of key. The cause is a fork, or an owner that lost its store.
func (ps *Pulls) Mismatch(key Key) {
	if p := ps.byKey[key]; p != nil {
		if p.mismatches++; !p.forked { // every delta of a fork is a mismatch
			p.refused = wire.Item{} // the owner has merged the writes that it had lost
		}
	}
}

// Misfits reports whether a pull of key is pending because an update did not fit the held copy.
func (ps *Pulls) Misfits(key Key) bool {
	p := ps.byKey[key]
	return p != nil && (p.mismatches > 0 || p.forked)
}

// WantSnapshot makes the pending pull of key ask for the whole copy.
func (ps *Pulls) WantSnapshot(key Key) {
	if p := ps.byKey[key]; p != nil {
		p.mismatches = max(p.mismatches, snapshotAfter)
	}
}

// Diverged records that d was refused because it lacks writes that this node holds. The pending pull of key then goes to the owner
// itself, which learns from the request what it has lost. Diverged reports whether d comes from a new process of the owner, in
// which case the attempts start over. forked is whether d claims to include those writes.
func (ps *Pulls) Diverged(key Key, d *wire.Digest, forked bool, now time.Time) (restarted bool) {
	p := ps.byKey[key]
	if p == nil {
		return false
	}
	if restarted = p.refused.Generation < d.Generation; restarted {
		p.due, p.backoff, p.tries = now, PullBackoffMin/2, 0
	}
	p.refused, p.forked, p.mismatches = d.Item(), forked, 0
	return restarted
}

// Refused returns the refused digests on topic that a sync with peer should not ask for, because the peer would send them again
// in every sync. A digest of the peer itself is not included: asking for it tells the peer what it has lost. Nor
// is that of a fork, which each sync must notice.
func (ps *Pulls) Refused(topic string, peer wire.ID) []wire.Item {
	var items []wire.Item
	for _, p := range ps.queue {
		if p.key.Topic == topic && p.isRecovery() && !p.forked && p.key.Owner != peer {
			items = append(items, p.refused)
		}
	}
	return items
}

// Unreturned returns, sorted, the owners whose lost writes this node still holds after starting at least tries attempts.
func (ps *Pulls) Unreturned(tries int) []wire.ID {
	var owners []wire.ID
	for _, p := range ps.queue {
		if p.isRecovery() && p.tries >= tries {
			owners = append(owners, p.key.Owner)
		}
	}
	slices.SortFunc(owners, wire.ID.Compare)
	return slices.Compact(owners)
}

// Applied records that the copy of key is now at held. It ends the pull, unless a newer digest has been seen.
func (ps *Pulls) Applied(key Key, held *wire.Digest) {
	if p := ps.byKey[key]; p != nil && !p.lags(held) {
		ps.Drop(key)
	}
}

// Drop cancels the pull of key. An attempt that is running must still be reported to Done.
func (ps *Pulls) Drop(key Key) {
	if p := ps.byKey[key]; p != nil {
		delete(ps.byKey, key)
		i := slices.Index(ps.queue, p)
		ps.queue = slices.Delete(ps.queue, i, i+1)
	}
}

// PullAttempt is one attempt that the caller must run and then report to Done.
type PullAttempt struct {
	Key
	From     wire.ID // the peer to ask; it may not be connected
	Recovery bool    // From is the owner, which has lost writes and may have to be dialled
	Snapshot bool    // ask for the whole copy instead of a delta

	pull        *pull
	established bool // From
}

// Due returns the attempts to start now, oldest pull first. The first attempt goes to the peer that announced the missing version,
// and later ones go to random peers that hold the topic. If the owner is a peer, every second one goes to it, since all others may still
// be fetching a large write.
func (ps *Pulls) Due(v View) []PullAttempt {
	var attempts []PullAttempt
	for _, p := range ps.queue {
		if p.running || v.Now.Before(p.due) || ps.running >= v.share(p.key.Owner, MaxSyncsStarted) {
			continue
		}
		if v.Arriving != nil && v.Arriving(p.key) {
			continue
		}
		from := p.from
		ownersTurn := p.tries%2 == 0 && p.tries > 0 || p.mismatches > 0 // a mismatch may be a fork, which only the owner can merge
		if p.isRecovery() || (ownersTurn && v.Peers.Get(p.key.Owner) != nil) {
			from = p.key.Owner
		} else if p.tries > 0 || v.Peers.Get(from) == nil {
			holds := func(peer *Peer) bool { return v.Lacks == nil || !v.Lacks(Key{p.key.Topic, peer.Owner}) }
			if peer := v.Peers.Random(ps.rng, holds); peer != nil {
				from = peer.Owner
			}
		}
		if peer := v.Peers.Get(from); peer != nil && peer.Syncing && v.Now.Sub(p.due) < SyncAlone {
			continue // the running sync fetches the same data
		}
		p.running = true
		p.tries++
		ps.running++
		attempts = append(attempts, PullAttempt{
			Key: p.key, From: from, Recovery: p.isRecovery(), Snapshot: p.forked || p.mismatches >= snapshotAfter,
			pull: p, established: v.Established(from),
		})
	}
	return attempts
}

// Done records the result of an attempt. held is the digest of the copy now, or nil if there is no copy.
//
// An attempt that fetched nothing is retried after a doubled backoff. One that fetched part of an update continues at once if the
// byte budget ended it, and after the shortest backoff otherwise.
func (ps *Pulls) Done(a PullAttempt, r SessionResult, held *wire.Digest, now time.Time) {
	p := a.pull
	ps.running--
	p.running = false
	if ps.byKey[p.key] != p {
		return // the missing data arrived by another path
	}
	if isBusy := r.OK && r.Truncated && !r.progressed(); isBusy && a.established && !p.isRecovery() {
		p.from, p.tries, p.due = a.From, 0, now.Add(BusySyncEvery) // a sync fetches the copy as soon as another peer has it
		return
	}
	if r.OK && r.Slow && r.Staged > 0 && a.established {
		p.from, p.tries = a.From, 0 // other peers may be waiting for the same copy
	}
	if r.OK && r.Repaired > 0 && !p.lags(held) || p.tries >= MaxPullTries {
		ps.Drop(p.key)
		return
	}
	if r.Staged > 0 {
		p.backoff = PullBackoffMin / 2
		if r.OK && r.Truncated {
			p.due = now
			return
		}
	}
	p.backoff = min(2*p.backoff, PullBackoffMax)
	p.due = now.Add(p.backoff)
}
