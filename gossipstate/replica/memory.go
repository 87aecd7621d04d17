package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Anybody may make owners, as many as he likes. So the state of all shares Config.MaxMemory, and who was known to live for longer
// is kept: a flood of new owners finds no room, but takes none away from those that were there before it.

const (
	// evictionFraction is the part of Config.MaxMemory that is made free at one time, so that it is seldom done.
	evictionFraction = 16
	// evictionBackoff is how long nobody is looked for who could make room, after nobody was found.
	evictionBackoff = time.Second
	// rejectedFor is how long state that found no room is not requested again, unless it changes or fits meanwhile. Guess.
	rejectedFor = 5 * time.Minute
	// reserveFraction is the part of Config.MaxMemory by which it may be exceeded for what those say of themselves who are members already:
	// a node that does not take it sees no sign of life of them any more. Guess.
	reserveFraction = 16
	// maxReserveUse is the footprint up to which one member may use that: more than a node tells with the longest description and a full
	// list of accusations.
	maxReserveUse = 16 << 10
	// silentFraction is the part of Config.MaxMemory that those in doubt may take, whatever the others do.
	silentFraction = 16
	// minSilence is the shortest silence that puts a life in doubt: in it each of 700 far members is heard once. With more of them it
	// takes a background period, up to that of doubtMembers, ten minutes: a flood lengthens it, too. A guess.
	minSilence     = 5 * time.Minute
	silenceMembers = 1300
)

// squeeze remembers that there was no room for owners that had lived for so long, or for less.
type squeeze struct {
	lived time.Duration
	until time.Time
}

// footprint is about how much memory the state of all topics takes, in bytes.
func (t *loop) footprint() int {
	sum := 0
	for _, tt := range t.topics {
		sum += tt.state.Footprint()
	}
	return sum
}

// footprintOf is the part of footprint that one owner takes.
func (t *loop) footprintOf(owner gossipstate.ID) int {
	sum := 0
	for _, tt := range t.topics {
		if d, _, held := tt.state.Digest(owner); held {
			sum += gossipstate.Footprint(&d)
		}
	}
	return sum
}

// fits reports whether the copy of an owner can become what d says without any eviction.
func (t *loop) fits(tt *topicState, d *gossipstate.Digest) bool {
	return t.footprint()+tt.state.Growth(d) <= t.r.cfg.MaxMemory
}

// reserveMemory says whether the copy of another owner may become what d says. It forgets others for that, if they were known to
// live for less than half as long: among equals whoever is there stays.
func (t *loop) reserveMemory(tt *topicState, d *gossipstate.Digest, now time.Time) bool {
	growth := tt.state.Growth(d)
	over := t.footprint() + growth - t.r.cfg.MaxMemory
	if over > 0 && tt.name == wire.Members && t.isMember(d.Owner) && gossipstate.Footprint(d) <= maxReserveUse {
		// Neither own writes, which are never refused, nor a budget that was lowered may use up this reserve.
		over = min(over-t.footprintOf(t.r.self), tt.state.Footprint()+growth) - t.r.cfg.MaxMemory/reserveFraction
	}
	if growth <= 0 || over <= 0 || t.isAuthority(d.Owner) {
		return true
	}
	lived := t.live.Lived(d.Owner)
	if lived == 0 || lived <= t.full.lived && now.Before(t.full.until) {
		return false
	}
	juniors := t.residents(func(owner gossipstate.ID) bool { return t.live.Lived(owner) < lived/2 })
	if sum(juniors) < over {
		t.full = squeeze{lived, now.Add(evictionBackoff)}
		return false
	}
	t.makeRoom(juniors, over+t.r.cfg.MaxMemory/evictionFraction, now)
	return true
}

// unfit is state that found no room, and until when nobody is asked for it: each neighbour would send it in every sync.
type unfit map[pullKey]misfit

type misfit struct {
	item  wire.Item
	until time.Time
}

// maxRejected is how much is remembered at one time. The rest comes again.
const maxRejected = 1024

// note follows the refusal of d.
func (u unfit) note(topic string, d *gossipstate.Digest, now time.Time) {
	if len(u) < maxRejected {
		u[pullKey{topic, d.Owner}] = misfit{d.Item(), now.Add(rejectedFor)}
	}
}

func (u unfit) has(topic string, owner gossipstate.ID) bool {
	_, is := u[pullKey{topic, owner}]
	return is
}

// without takes the hashes of what found no room from those of items that the other side of k has.
func (u unfit) without(topic string, k *reconcile.Sketch, hashes []uint64) []uint64 {
	ours := map[uint64]bool{}
	for key, m := range u {
		if key.topic == topic {
			ours[k.Hash(&m.item)] = true
		}
	}
	return slices.DeleteFunc(hashes, func(hash uint64) bool { return ours[hash] })
}

func (u unfit) expire(now time.Time) {
	maps.DeleteFunc(u, func(_ pullKey, m misfit) bool { return now.After(m.until) })
}

// crammed says that there is hardly room for anybody new.
func (t *loop) crammed() bool {
	return t.footprint() > t.r.cfg.MaxMemory-t.r.cfg.MaxMemory/evictionFraction
}

// clearDoubted forgets owners before their time when they take more than all others, and more than a small part of the room: else
// a flood of owners would stay for Liveness.ForgetAfter after its end. In doubt is who was listened to in vain for longer than it was
// known to live. Once owners had to make room, whoever came with them goes when in doubt: nodes that keep different ones never agree.
func (t *loop) clearDoubted(now time.Time) {
	silence := max(minSilence, t.live.Period()*silenceMembers/time.Duration(max(silenceMembers, t.members().items.Len())))
	doubted := t.residents(func(owner gossipstate.ID) bool {
		lived := t.live.Lived(owner)
		silent := now.Sub(t.live.Known(owner).Add(lived))
		return min(silent, now.Sub(t.began)) > max(silence, lived) // nobody was listening before
	})
	taken := sum(doubted)
	over := taken - max(t.footprint()-taken, t.r.cfg.MaxMemory/silentFraction)
	for _, r := range doubted[t.makeRoom(doubted, over, now):] {
		if t.flood.brought(&r) {
			t.evict(r)
		}
	}
}

// shrink gives back the room that owners had who were forgotten, once no more have been since the last look.
func (t *loop) shrink() {
	before := t.forgotten
	t.forgotten = t.live.Counters().Forgotten
	if t.forgotten == t.shrunk || t.forgotten != before {
		return
	}
	t.shrunk = t.forgotten
	t.live.Shrink()
	t.disk.stamps = maps.Collect(maps.All(t.disk.stamps))
	for _, tt := range t.topics {
		tt.state.Shrink()
		tt.items.Shrink()
		tt.rates = maps.Collect(maps.All(tt.rates))
	}
}

// flood is the time in which owners came who had to make room, until the last of them did.
type flood struct{ from, to time.Time }

// note follows the eviction of who was first seen at that time. When it was last heard is no measure: peers may say anything. Others may
// have come a little before.
func (f *flood) note(known, now time.Time, forgetAfter time.Duration) {
	from := known.Add(-minSilence)
	if from.Before(f.from) || now.Sub(f.to) > forgetAfter { // who came with an earlier one is gone
		f.from = from
	}
	f.to = now
}

// brought says whether r came with the flood, or later from a peer that heard it then.
func (f *flood) brought(r *evictionCandidate) bool {
	in := func(at time.Time) bool { return !at.Before(f.from) && !at.After(f.to) }
	return in(r.known) || r.heard.Before(r.known) && in(r.heard)
}

// evictionCandidate is another owner, and what its state takes on all topics.
type evictionCandidate struct {
	owner     gossipstate.ID
	known     time.Time     // since when this node knows it
	heard     time.Time     // its newest proof of life, as far as this node knows
	lived     time.Duration // between the two
	footprint int
}

// residents are the other owners that pass, those who lived for the shortest time first.
func (t *loop) residents(pass func(gossipstate.ID) bool) []evictionCandidate {
	var all []evictionCandidate
	for _, item := range t.members().state.Items() {
		if item.Owner == t.r.self || t.isAuthority(item.Owner) || !pass(item.Owner) {
			continue
		}
		all = append(all, evictionCandidate{
			owner: item.Owner, known: t.live.Known(item.Owner), heard: t.live.Heard(item.Owner), lived: t.live.Lived(item.Owner),
			footprint: t.footprintOf(item.Owner),
		})
	}
	slices.SortStableFunc(all, func(a, b evictionCandidate) int { return cmp.Compare(a.lived, b.lived) })
	return all
}

func sum(all []evictionCandidate) (footprint int) {
	for i := range all {
		footprint += all[i].footprint
	}
	return footprint
}

// makeRoom forgets the first of all until so many bytes are free, and says how many owners that took.
func (t *loop) makeRoom(all []evictionCandidate, bytes int, now time.Time) (n int) {
	for ; n < len(all) && bytes > 0; n++ {
		bytes -= all[n].footprint
		t.flood.note(all[n].known, now, t.r.cfg.Liveness.ForgetAfter)
		t.evict(all[n])
	}
	return n
}

// evict forgets r before its time. Others may hold its state all the while: until its time is over it is not told to withdraw anything.
func (t *loop) evict(r evictionCandidate) {
	t.forget(r.owner, r.heard.Add(t.r.cfg.Liveness.ForgetAfter))
	for _, tt := range t.topics {
		tt.recent = recent{} // it would hold what has just been dropped; who comes back gets a snapshot
	}
	t.r.counters.one(CountForget, "no_room")
}

const (
	// refusedFor is how long a refusal is reported without being repeated. A member's state is requested again every unfitFor.
	refusedFor = 3 * rejectedFor
	// changedRetry is the pause before refused state is requested again because its owner has changed it: it may be smaller now. Guess.
	changedRetry = 5 * time.Second
)

// refusedCopies are the copies that this node lacks because its memory budget is full, at most maxUnfit of them.
type refusedCopies map[pullKey]refusedCopy

type refusedCopy struct {
	digest gossipstate.Digest // the newest one that was refused
	from   peer.ID
	at     time.Time
}

// rejectForMemory records that an update with digest d did not fit into the memory budget.
func (t *loop) rejectForMemory(tt *topicState, d *gossipstate.Digest, a arrival, now time.Time) {
	t.r.counters.one(CountDropped, "replica_full")
	if a.cause() == CauseImport || tt.covers(d) {
		return // the caller is told; or nothing is missing
	}
	t.unfit.note(tt.name, d, now)
	key := pullKey{tt.name, d.Owner}
	old, known := t.budget.refused[key]
	if known && d.Compare(&old.digest) < 0 || !known && len(t.budget.refused) >= t.share(d.Owner, maxRejected) {
		return
	}
	t.budget.refused[key] = refusedCopy{digest: *d, from: a.from, at: now}
}

// covers reports whether the copy of d's owner is at least as new as d.
func (tt *topicState) covers(d *gossipstate.Digest) bool {
	held, _, ok := tt.state.Digest(d.Owner)
	return ok && held.Compare(d) >= 0
}

// dropSettledRefusals removes the refusals that no longer describe missing state.
func (t *loop) dropSettledRefusals(now time.Time) {
	maps.DeleteFunc(t.budget.refused, func(key pullKey, c refusedCopy) bool {
		tt := t.topics[key.topic]
		if tt.covers(&c.digest) {
			delete(t.unfit, key)
			return true
		}
		return now.Sub(c.at) > refusedFor || t.refusal(tt, &c.digest, arrival{}, now) != ""
	})
}

// retryRefused pulls as many refused copies as fit now, those of the longest-known owners first.
func (t *loop) retryRefused(now time.Time) {
	free := t.r.cfg.MaxMemory - t.footprint()
	for _, key := range t.refusedByAge() {
		c, tt := t.budget.refused[key], t.topics[key.topic]
		if growth := max(0, tt.state.Growth(&c.digest)); growth <= free {
			free -= growth
			delete(t.budget.refused, key)
			delete(t.unfit, key)
			t.requestPull(tt, key.owner, c.from, now)
		}
	}
}

// retryChanged allows a sync to request refused copies again, where the peer offers a newer version than the one that was refused.
// Rumors tell the size of each new version, but a node can miss them.
func (t *loop) retryChanged(tt *topicState, offered []wire.Item, now time.Time) {
	for _, item := range offered {
		key := pullKey{tt.name, item.Owner}
		c, refused := t.budget.refused[key]
		newer := cmp.Or(cmp.Compare(item.Generation, c.digest.Generation), cmp.Compare(item.Version, c.digest.Version)) > 0
		if refused && newer && now.Sub(c.at) >= changedRetry {
			delete(t.unfit, key)
		}
	}
}

// refusedByAge lists the refused copies, those of the longest-known owners first.
func (t *loop) refusedByAge() []pullKey {
	return slices.SortedFunc(maps.Keys(t.budget.refused), func(a, b pullKey) int {
		return cmp.Or(cmp.Compare(t.live.Lived(b.owner), t.live.Lived(a.owner)), a.owner.Compare(b.owner), cmp.Compare(a.topic, b.topic))
	})
}

// refusedOwners lists each owner of a refused copy once, the longest-known first.
func (t *loop) refusedOwners() (owners []gossipstate.ID) {
	for _, key := range t.refusedByAge() {
		owners = append(owners, key.owner)
	}
	return slices.Compact(owners)
}
