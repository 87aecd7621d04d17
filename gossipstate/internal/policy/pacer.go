// This file measures the load of a topic, and decides whether its changes are pushed as rumors or fetched by polls.

package policy

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The load of a topic is the number of rumors per second that its owners would publish if none held any back. Every node sees the
// same changes, so all arrive at about the same number, whichever way the changes reach them.
const (
	// MaxRumorLoad is the load that counts as congestion on any machine. It bounds the rumors that a node sends to about 1 MB/s.
	MaxRumorLoad = 400
	// RumorBudget is the load up to which a large network pushes even while it is congested. Measured: 32 nodes that share two cores can
	// process at least twice as many.
	RumorBudget = 25
	// DeliveryBudget raises the budget of a network with fewer than 32 owners to this number divided by the owners. Up to six owners
	// cannot exceed that.
	DeliveryBudget = 800

	// MaxPolled is the most owners that a poll names, at about 50 bytes each. Beyond that, syncs replace polls: they cost more round trips,
	// but only 18 bytes for each owner that differs. From twice as many, when all nodes are sure to sync, owners publish no rumors at all.
	MaxPolled = 128

	// LoneAfter is how long an owner must have made no change for its next one to be published at once in spite of polls (guess).
	LoneAfter = 2 * time.Second
	// ActiveFor is how long after its last change an owner is included in polls. It allows a change that follows within LoneAfter
	// 3 s to cross the network.
	ActiveFor = 5 * time.Second
	// AnnounceAfter is how long changes must have been left to polls before an announcement replaces their rumor. It gives a node that
	// needs rumors the time to say so.
	AnnounceAfter = time.Second
	// PacedMax is the longest time between two rumors of an active owner while some node needs rumors (guess).
	PacedMax = 4 * time.Second

	// holdRecheck is how often a publisher that holds changes back asks again.
	holdRecheck = 250 * time.Millisecond
	// maxCredit is the most rumors that one update stands for. It keeps a single owner's batches within RumorBudget.
	maxCredit = 8
)

// lagSpacing is about how often a rumor or a poll waits for a CPU on its way (guess). A node that waits long receives almost nothing, so
// it cannot see the load at all. It therefore spaces its own rumors by this multiple of the wait.
const lagSpacing = 16

// These values determine CommitRest. They are guesses, checked with 32 nodes that share two cores.
const (
	// MaxCommitRest is the longest that a polling node delays a commit in order to group more writes.
	MaxCommitRest = 250 * time.Millisecond

	quickCommit = 2 * time.Millisecond // a commit on an idle SSD takes less
	restFactor  = 8
)

// Thresholds of the load, as multiples of the budget. Nodes start to poll before owners hold rumors back, and stop after they resume.
const (
	holdFrom  = 1.25
	holdUntil = 1
	pollFrom  = 1
	pollUntil = 0.5
	maxLoad   = 3 // limits how long the estimate takes to fall after a burst
)

// writer is what a Pacer knows of an owner that has changed within ActiveFor.
type writer struct {
	generation wire.Generation
	version    wire.Version // the newest seen
	rumored    wire.Version // the newest seen in a rumor or, before the first, the one held when the owner became active
	changed    time.Time

	timed   bool          // fastest is set
	fastest time.Duration // the least age of a rumor on arrival, which includes the difference between the two clocks
}

// Pacer paces the rumors of one topic by the load of the whole network. Make one with NewPacer.
//
// A rumor crosses every link of the mesh and costs each node two signature checks, so the cost of pushing grows with the number of
// writers. Pushing is fastest as long as CPUs and links keep up. Once a node measures that they do not, the topic is congested: above the
// budget, owners then publish only lone changes, and each node fetches the others in batches. See Polls.
type Pacer struct {
	self    wire.ID
	meter   *load.Meter
	budget  float64 // rumors per second
	writers map[wire.ID]*writer

	load       float64 // at the time measured; it decays with a time constant of one second
	demand     float64 // like load, but with a higher cap
	measured   time.Time
	congestion congestion
	polledAt   time.Time // when a neighbour last polled this node
	polling    bool
	holding    bool

	staggered bool      // this node has published since it began to space its rumors for others
	lone      bool      // the unpublished changes of this node began with a lone one
	heldSince time.Time // when they were first held back; zero if they have not been
	toPolls   bool      // they were held back because of the load, so polls deliver them
}

// NewPacer returns the pacer of the node self for a topic without load.
func NewPacer(self wire.ID, meter *load.Meter) *Pacer {
	return &Pacer{self: self, meter: meter, budget: DeliveryBudget, writers: map[wire.ID]*writer{}}
}

// Maintain sets the budget for a topic with that many owners, and drops the owners that are no longer active. Call it about once a
// second.
func (p *Pacer) Maintain(owners int, now time.Time) {
	p.budget = max(RumorBudget, DeliveryBudget/float64(max(1, owners)))
	had := len(p.writers)
	maps.DeleteFunc(p.writers, func(_ wire.ID, w *writer) bool {
		w.timed = w.timed && !p.polling // the cause may be a clock that was set
		return now.Sub(w.changed) >= ActiveFor
	})
	if len(p.writers) < had/2 {
		p.writers = maps.Collect(maps.All(p.writers)) // a map keeps its largest size
	}
}

// Observe records that an owner, which may be this node, has moved from the digest old to d. old is zero if the owner was not held.
// pushed is true for a rumor and for this node's own change.
func (p *Pacer) Observe(old, d *wire.Digest, pushed bool, now time.Time) {
	w := p.writers[d.Owner]
	if d.Owner == p.self && (w == nil || now.Sub(w.changed) >= LoneAfter) {
		p.lone = true
	}
	switch {
	case w == nil || w.generation != d.Generation:
		w = &writer{generation: d.Generation, version: d.Version, rumored: d.Version, changed: now}
		if old.Generation == d.Generation {
			w.rumored = old.Version
		}
		p.writers[d.Owner] = w
		if pushed || old.Generation == d.Generation && p.Syncing(now) { // otherwise a sync may deliver changes of any age
			p.add(1, now)
		}
	case d.Version > w.version:
		p.add(min(float64(d.Version-w.version), now.Sub(w.changed).Seconds()*RumorRate, maxCredit), now)
		w.version, w.changed = d.Version, now
	}
	if pushed {
		w.rumored = max(w.rumored, d.Version)
	}
}

// add brings the load up to date and adds some rumors to it.
func (p *Pacer) add(rumors float64, now time.Time) {
	if now.After(p.measured) {
		decay := math.Exp(-now.Sub(p.measured).Seconds())
		p.load, p.demand, p.measured = p.load*decay, p.demand*decay, now
	}
	p.load, p.demand = min(p.load+rumors, maxLoad*p.budget), min(p.demand+rumors, maxLoad*MaxRumorLoad)
	share := p.load / p.budget
	strained := share * p.slowness().Strain(now) // a slow machine is saturated below the budget
	busy := strained > pollFrom || p.polling && strained > pollUntil
	stillSlow := now.Before(p.congestion.until) && p.slowness().Lag(now) >= load.SaturatedLag/2 // pushing would cost more than polling does
	p.polling = p.congestion.update(busy, p.demand > MaxRumorLoad || p.slowness().Saturated(now) || stillSlow, now)
	if now.Sub(p.polledAt) < ActiveFor { // otherwise this node alone is slow, and no other would fetch what it holds back
		share = strained
	}
	p.holding = p.polling && (share > holdFrom || p.holding && share > holdUntil)
}

// Arrived measures by how much a rumor took longer than the fastest one of its owner. That is the time which it spent in the queues of
// links and of other nodes.
func (p *Pacer) Arrived(u *wire.Update, now time.Time) {
	w := p.writers[u.Digest.Owner]
	if w == nil || len(u.Entries) == 0 || p.polling { // the owner may have held it back
		return
	}
	var written uint64
	for i := range u.Entries {
		written = max(written, u.Entries[i].Written)
	}
	age := now.Sub(time.UnixMilli(int64(written)))
	if !w.timed || age < w.fastest {
		w.timed, w.fastest = true, age
	}
	p.meter.RumorDelayed(age-w.fastest, now)
	if p.add(0, now); p.polling && p.meter.Delay(now) >= load.SaturatedDelay && p.meter.Lag(now) < load.SaturatedLag/2 {
		p.meter.LinksFull(now)
		p.congestion.until = now.Add(fullLinkFactor * p.congestion.pause)
	}
}

// Congested reports whether this node itself finds the topic congested. The caller must see to it that all members learn of that.
func (p *Pacer) Congested(now time.Time) bool {
	return p.Polling(now) && now.Before(p.congestion.until)
}

// SetAnnounced records whether this node, and whether another running member, has announced that the topic is congested.
func (p *Pacer) SetAnnounced(bySelf, byOther bool) {
	p.congestion.announced, p.congestion.elsewhere = bySelf || byOther, byOther
}

// MayBurst reports whether there is capacity for this node to publish each change at once, without a batching window.
func (p *Pacer) MayBurst(now time.Time) bool {
	p.add(0, now)
	return !p.polling && p.load <= p.budget && p.meter.Lag(now) == 0
}

// slowness returns the node's meter, or an idle one if the network is too small to exceed its budget.
func (p *Pacer) slowness() *load.Meter {
	if DeliveryBudget/p.budget*RumorRate <= p.budget {
		return &load.Meter{}
	}
	return p.meter
}

// CommitRest returns how long this node's next commit must wait after one that took the given time. It is 0 unless the node polls and
// its disk or CPU is slow. Writes then share fewer commits, each of which keeps this node from answering polls, and costs every other
// node a signature check.
func (p *Pacer) CommitRest(took time.Duration, now time.Time) time.Duration {
	if !p.Polling(now) {
		return 0
	}
	return min(restFactor*max(took-quickCommit, p.slowness().Lag(now)), MaxCommitRest)
}

// Polled records that a neighbour has polled this node for the topic.
func (p *Pacer) Polled(now time.Time) { p.polledAt = now }

// Polling reports whether the topic is congested, so that this node must poll its neighbours for it.
func (p *Pacer) Polling(now time.Time) bool {
	if p.polling {
		p.add(0, now)
	}
	return p.polling
}

// Syncing reports whether this node must poll by syncs, because too many owners are active to name them.
func (p *Pacer) Syncing(now time.Time) bool { return len(p.writers) > MaxPolled && p.Polling(now) }

// LeaveToSyncs reports whether this node's changes need no rumor, now or later, because all nodes are Syncing. needed is as for Release.
func (p *Pacer) LeaveToSyncs(needed bool, now time.Time) bool {
	if needed || len(p.writers) <= 2*MaxPolled || !p.Polling(now) || !p.holding || !p.congestion.announced {
		return false
	}
	p.lone, p.toPolls, p.heldSince = false, false, time.Time{}
	return true
}

// Active returns, sorted, the other owners to poll for. Unless this node is Syncing, there are at most MaxPolled.
func (p *Pacer) Active() []wire.ID {
	return slices.DeleteFunc(slices.SortedFunc(maps.Keys(p.writers), wire.ID.Compare), func(id wire.ID) bool { return id == p.self })
}

// GapDelay returns the delay for the pull of the gap that u revealed. While a member polls, the gap is left to its polls, and
// a pull would only add load. A follower has no neighbours to poll.
func (p *Pacer) GapDelay(u *wire.Update, follower bool, now time.Time) time.Duration {
	if !follower && p.Polling(now) {
		return ActiveFor
	}
	return GapDelay(u)
}

// Overtaken reports whether the stale rumor u must be forwarded all the same, because it is stale only since a poll was faster. Peers
// that do not poll would otherwise never get it. Overtaken returns true at most once for a version, so replays are not forwarded.
func (p *Pacer) Overtaken(u *wire.Update, now time.Time) bool {
	d := &u.Digest
	w := p.writers[d.Owner]
	if w == nil || d.Owner == p.self || !p.Polling(now) || d.Generation != w.generation || d.Version <= w.rumored || len(u.Entries) == 0 {
		return false
	}
	w.rumored = d.Version
	return true
}

// Release decides about this node's unpublished changes. If wait is not 0, the caller must hold them back and ask again after that
// time. Otherwise it must publish them now, as an announcement if announce is set. needed tells whether some node needs rumors.
//
// Under congestion, changes are published when they are lone, when the owner has stopped writing, and, if needed is set, so seldom
// that all owners together use half of the budget. A node that waits for the CPU holds them back for up to PacedMax at any load.
func (p *Pacer) Release(needed bool, now time.Time) (wait time.Duration, announce bool) {
	p.add(0, now)
	spacing, spaced := p.spacing(now), needed && p.holding
	if spaced && !p.staggered { // all owners begin together, and would stay in step
		spacing -= spacing * time.Duration(p.self[len(p.self)/2]) / 256
	}
	needed = needed || !p.congestion.announced // some nodes may not be polling yet
	if p.heldSince.IsZero() {
		p.heldSince = now
	}
	held := now.Sub(p.heldSince)
	if own := p.writers[p.self]; !p.lone && own != nil {
		wait = min(holdRecheck, LoneAfter-now.Sub(own.changed))
		if needed || !p.holding {
			wait = min(wait, spacing-held)
		}
		if wait > 0 {
			p.toPolls = p.toPolls || p.holding
			return wait, false
		}
	}
	announce = !needed && !p.lone && p.toPolls && held >= AnnounceAfter
	p.staggered = spaced
	p.lone, p.toPolls, p.heldSince = false, false, time.Time{}
	return 0, announce
}

// spacing returns for how long changes are held back if they must be published as rumors.
func (p *Pacer) spacing(now time.Time) time.Duration {
	m := p.slowness()
	overloaded := m.Saturated(now) && (p.polling || m.Lag(now) >= load.SaturatedLag) // late rumors may belong to another topic
	if !p.holding && !overloaded {
		return 0
	}
	share := time.Duration(2 * float64(len(p.writers)) / p.budget * float64(time.Second))
	return min(max(share, lagSpacing*max(m.Lag(now), m.Delay(now))), PacedMax)
}
