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
	// RumorBudget is the load, in rumors per second, up to which a large network only pushes. Measured: 32 nodes that share two cores
	// can process about twice as many.
	RumorBudget = 25
	// DeliveryBudget raises the budget of a network with fewer than 32 owners to this number divided by the owners. Up to six owners
	// cannot exceed that.
	DeliveryBudget = 800

	// LoneAfter is how long an owner must have made no change for its next one to be published at once, whatever the load (guess).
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
}

// Pacer paces the rumors of one topic by the load of the whole network. Make one with NewPacer.
//
// A rumor crosses every link of the mesh and costs each node two signature checks, so the cost of pushing grows with the number of
// writers. Above the budget, owners therefore publish only lone changes, and each node fetches the others in batches: see Polls.
type Pacer struct {
	self    wire.ID
	meter   *load.Meter
	budget  float64 // rumors per second
	writers map[wire.ID]*writer

	load     float64 // at the time measured; it decays with a time constant of one second
	measured time.Time
	polledAt time.Time // when a neighbour last polled this node
	polling  bool
	holding  bool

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
	maps.DeleteFunc(p.writers, func(_ wire.ID, w *writer) bool { return now.Sub(w.changed) >= ActiveFor })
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
		if pushed { // a sync may deliver changes of any age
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
		p.load, p.measured = p.load*math.Exp(-now.Sub(p.measured).Seconds()), now
	}
	p.load = min(p.load+rumors, maxLoad*p.budget)
	share := p.load / p.budget
	strained := share * p.slowness().Strain(now) // a slow machine is saturated below the budget
	p.polling = strained > pollFrom || p.polling && strained > pollUntil
	if now.Sub(p.polledAt) < ActiveFor { // otherwise this node alone is slow, and no other would fetch what it holds back
		share = strained
	}
	p.holding = share > holdFrom || p.holding && share > holdUntil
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

// Polling reports whether the load is so high that this node must poll its neighbours for the topic.
func (p *Pacer) Polling(now time.Time) bool {
	if p.polling {
		p.add(0, now)
	}
	return p.polling
}

// Active returns, sorted, the other owners to poll for: at most one frame of them. Syncs fetch the rest.
func (p *Pacer) Active() []wire.ID {
	owners := slices.DeleteFunc(slices.SortedFunc(maps.Keys(p.writers), wire.ID.Compare), func(id wire.ID) bool { return id == p.self })
	return owners[:min(len(owners), wire.MaxFrameItems)]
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
// Above the budget, changes are published when they are lone, when the owner has stopped writing, and, if needed is set, so seldom
// that all owners together use half of the budget. A node that waits for the CPU holds them back for up to PacedMax at any load.
func (p *Pacer) Release(needed bool, now time.Time) (wait time.Duration, announce bool) {
	p.add(0, now)
	if p.heldSince.IsZero() {
		p.heldSince = now
	}
	held := now.Sub(p.heldSince)
	if own := p.writers[p.self]; !p.lone && own != nil {
		wait = min(holdRecheck, LoneAfter-now.Sub(own.changed))
		if needed || !p.holding {
			wait = min(wait, p.spacing(now)-held)
		}
		if wait > 0 {
			p.toPolls = p.toPolls || p.holding
			return wait, false
		}
	}
	announce = !needed && !p.lone && p.toPolls && held >= AnnounceAfter
	p.lone, p.toPolls, p.heldSince = false, false, time.Time{}
	return 0, announce
}

// spacing returns for how long changes are held back if they must be published as rumors.
func (p *Pacer) spacing(now time.Time) time.Duration {
	if !p.holding && p.slowness().Lag(now) == 0 {
		return 0
	}
	share := time.Duration(2 * float64(len(p.writers)) / p.budget * float64(time.Second))
	return min(max(share, lagSpacing*p.slowness().Lag(now)), PacedMax)
}
