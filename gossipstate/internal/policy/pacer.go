// This file measures the load of a topic, and decides whether this node's changes leave as rumors or along its push tree.

package policy

import (
	"maps"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The load of a topic is the number of rumors per second that its owners would publish if each change left as one. Every node sees the
// same changes, so all arrive at about the same number, whichever way the changes reach them.
const (
	// QuietLoad is the load up to which changes leave as rumors. They then reach all nodes even if some are frozen, and cost little.
	QuietLoad = 4
	// MaxRumorLoad is the load from which rumors are limited on any machine. It bounds those that a node sends to about 1 MB/s.
	MaxRumorLoad = 400
	// RumorBudget is the number of rumors per second that the owners of a large network publish together while they are limited.
	// Measured: 32 nodes that share two cores can process at least twice as many.
	RumorBudget = 25
	// DeliveryBudget raises the budget of a network with fewer than 32 owners to this number divided by the owners. Up to six owners
	// cannot exceed that, and are never limited.
	DeliveryBudget = 800
	// LimitFor is how long a node limits its rumors after it could not keep up (guess).
	LimitFor = 30 * time.Second
	// PacedMax is the longest time for which that limit holds a change back (guess).
	PacedMax = 4 * time.Second
	// BacklogFor is the least time for which a change that was only pushed can still get its rumor. It covers the time from a new
	// subscription until all owners know that rumors are needed.
	BacklogFor = 3 * time.Second
	// ActiveFor is how long after its last change an owner counts as a writer. It exceeds the delay of any rumor.
	ActiveFor = 10 * time.Second
	// MaxCommitRest is the longest mean time for which a node delays a commit in order to group more writes.
	MaxCommitRest = 250 * time.Millisecond

	// maxCredit is the most rumors that one update stands for. It keeps a single owner's batches within RumorBudget.
	maxCredit = 8
	// lagSpacing is about how often a rumor waits for a CPU on its way (guess).
	lagSpacing = 16
	// quickCommit is more than a commit takes on an idle SSD.
	quickCommit = 2 * time.Millisecond
	// restFactor multiplies the delays in CommitRest. It is a guess, checked with 32 nodes that share two cores.
	restFactor = 8
	// pushedJoins is the number of members up to which every join is forwarded, because all of them together cost little (guess).
	pushedJoins = 32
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

// Pacer decides how this node's changes on one topic leave it. Make one with NewPacer.
//
// A rumor crosses every link of the mesh and costs each node two signature checks, so the changes of a busy topic are pushed along
// trees instead; see package tree. Rumors remain for open networks and for peers that take no pushes. A node that cannot keep up limits
// the rate of its own rumors, and tells no other node.
type Pacer struct {
	self    wire.ID
	meter   *load.Meter
	budget  float64 // rumors per second
	writers map[wire.ID]*writer

	load         float64 // at the time measured; it decays with a time constant of one second
	measured     time.Time
	limitedUntil time.Time

	pushed    wire.Version // this node's newest version that was pushed
	onlyPush  bool         // the latest plan needed no rumor
	backlog   wire.Version // needs no rumor from BacklogFor after backlogAt
	backlogAt time.Time
	rumoredAt time.Time
	next      time.Time

	jitter, restJitter byte // see vary
}

// NewPacer returns the pacer of the node self for a topic without load.
func NewPacer(self wire.ID, meter *load.Meter) *Pacer {
	jitter := self[len(self)/2]
	return &Pacer{
		self: self, meter: meter, budget: DeliveryBudget, writers: map[wire.ID]*writer{}, jitter: jitter, restJitter: jitter,
	}
}

// Maintain sets the budget for a topic with that many owners, and drops the owners that are no longer active. Call it about once a
// second.
func (p *Pacer) Maintain(owners int, now time.Time) {
	p.budget = max(RumorBudget, DeliveryBudget/float64(max(1, owners)))
	had, limited := len(p.writers), p.limited(now)
	maps.DeleteFunc(p.writers, func(_ wire.ID, w *writer) bool {
		w.timed = w.timed && !limited // the cause may be a clock that was set
		return now.Sub(w.changed) >= ActiveFor
	})
	if len(p.writers) < had/2 {
		p.writers = maps.Collect(maps.All(p.writers)) // a map keeps its largest size
	}
}

// Observe records that an owner, which may be this node, has moved from the digest old to d. old is zero if the owner was not held.
// fresh is true for a rumor, a push and this node's own change.
func (p *Pacer) Observe(old, d *wire.Digest, fresh bool, now time.Time) {
	switch w := p.writers[d.Owner]; {
	case w == nil || w.generation != d.Generation:
		w = &writer{generation: d.Generation, version: d.Version, rumored: d.Version, changed: now}
		if fresh || old.Generation == d.Generation {
			w.rumored = min(old.Version, d.Version-1)
		}
		p.writers[d.Owner] = w
		if fresh { // a sync may deliver changes of any age
			p.add(1, now)
		}
	case d.Version > w.version:
		p.add(min(float64(d.Version-w.version), now.Sub(w.changed).Seconds()*RumorRate, maxCredit), now)
		w.version, w.changed = d.Version, now
	}
}

// add brings the load up to date, adds some rumors to it and returns it.
func (p *Pacer) add(rumors float64, now time.Time) float64 {
	if now.After(p.measured) {
		p.load, p.measured = p.load*math.Exp(-now.Sub(p.measured).Seconds()), now
	}
	p.load += rumors
	return p.load
}

// Busy reports whether the load exceeds QuietLoad.
func (p *Pacer) Busy(now time.Time) bool { return p.add(0, now) > QuietLoad }

// OverBudget reports whether the load exceeds the budget, from which older releases may hold their rumors back.
func (p *Pacer) OverBudget(now time.Time) bool { return p.add(0, now) > p.budget }

// limited reports whether this node must limit its rumors.
func (p *Pacer) limited(now time.Time) bool {
	small := DeliveryBudget/p.budget*RumorRate <= p.budget
	stillSlow := now.Before(p.limitedUntil) && p.meter.Lag(now) > 0
	switch {
	case small, !p.Busy(now):
		return false
	case p.load > MaxRumorLoad, p.meter.Saturated(now), stillSlow:
		p.limitedUntil = now.Add(LimitFor)
	}
	return now.Before(p.limitedUntil)
}

// Arrived measures by how much a rumor took longer than the fastest one of its owner. That is the time which it spent in the queues of
// links and of other nodes. The offset between the two clocks cancels out, so they need not be synchronized.
func (p *Pacer) Arrived(u *wire.Update, now time.Time) {
	w := p.writers[u.Digest.Owner]
	if w == nil || len(u.Entries) == 0 || p.limited(now) { // the owner may have held it back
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
	if p.limited(now) && p.meter.Delay(now) >= load.SaturatedDelay && !p.meter.ShortOfCPU(now) {
		p.meter.LinksFull(now)
	}
}

// FirstRumor records the rumor of d, and reports whether it is the first of that or a later version of an active owner. Such a rumor
// must be forwarded even if a push or a sync has overtaken it, because some peers take only rumors.
func (p *Pacer) FirstRumor(d *wire.Digest) bool {
	w := p.writers[d.Owner]
	if w == nil || d.Owner == p.self || d.Generation != w.generation || d.Version <= w.rumored {
		return false
	}
	w.rumored = d.Version
	return true
}

// MayBurst reports whether there is capacity for this node to send each change at once, without a batching window.
func (p *Pacer) MayBurst(now time.Time) bool {
	return p.meter.Lag(now) == 0 && (p.onlyPush || !p.OverBudget(now))
}

// CommitRest returns how long this node's next commit must wait after one that took the given time. It is 0 unless many owners write,
// the node cannot keep up, and its disk or CPU is slow. Writes then share fewer commits, each of which keeps this node from passing
// changes on.
func (p *Pacer) CommitRest(took time.Duration, now time.Time) time.Duration {
	overloaded := p.limited(now) || p.load > MaxRumorLoad
	if !overloaded || !p.OverBudget(now) {
		return 0
	}
	p.restJitter += jitterStep
	return vary(min(restFactor*max(took-quickCommit, p.meter.Lag(now)), MaxCommitRest), p.restJitter)
}

// Plan says how this node's unpublished changes leave it now.
type Plan struct {
	Push      bool
	PushAfter wire.Version // with Push: the version after which changes have not been sent in any way
	Rumor     bool         // publish a rumor of all unpublished changes
	Published wire.Version // the version up to which no further rumor is due
}

// Plan decides about this node's changes after the version published, up to version. canPush is whether it has peers that take
// pushes, and needed whether some node needs rumors. If changes remain unpublished, the caller must ask again when Due says so, and
// when needed becomes true.
func (p *Pacer) Plan(published, version wire.Version, canPush, needed bool, now time.Time) Plan {
	plan := Plan{PushAfter: max(published, p.pushed), Published: published}
	if plan.Push = canPush && version > plan.PushAfter && p.Busy(now); plan.Push {
		p.pushed = version
	}
	p.onlyPush = p.pushed == version && !needed
	if p.onlyPush {
		if now.Sub(p.backlogAt) >= BacklogFor {
			plan.Published = max(published, p.backlog)
			p.backlog, p.backlogAt = version, now
		}
		p.next = p.backlogAt.Add(BacklogFor)
		return plan
	}
	if p.next = p.rumoredAt.Add(p.spacing(canPush, now)); now.Before(p.next) {
		return plan
	}
	p.rumoredAt, p.next = now, time.Time{}
	p.jitter += jitterStep
	plan.Rumor, plan.Published = true, version
	return plan
}

// Continue records that the planned rumor could not hold all changes. The next one is then due without a limit.
func (p *Pacer) Continue(now time.Time) { p.rumoredAt, p.next = time.Time{}, now }

// Next returns when Plan must be called again, or the zero time.
func (p *Pacer) Next() time.Time { return p.next }

// Due reports, once, that the time of Next has come.
func (p *Pacer) Due(now time.Time) bool {
	if p.next.IsZero() || now.Before(p.next) {
		return false
	}
	p.next = time.Time{}
	return true
}

// spacing returns the least time between two rumors of this node.
func (p *Pacer) spacing(pushes bool, now time.Time) time.Duration {
	if !p.limited(now) {
		return 0
	}
	share := time.Duration(float64(len(p.writers)) / p.budget * float64(time.Second))
	if pushes {
		share *= 2 // leave CPU time for the pushes
	}
	mean := max(share, lagSpacing*max(p.meter.Lag(now), p.meter.Delay(now))) // a slow node sees only part of the load
	return min(vary(mean, p.jitter), PacedMax)
}

// jitterStep advances a jitter. Any odd step visits all values.
const jitterStep = 97

// vary returns 0.5 to 1.5 times mean. Owners that all wait equally long stay in step, and their changes arrive in bursts.
func vary(mean time.Duration, jitter byte) time.Duration {
	return mean/2 + mean*time.Duration(jitter)/256
}

// LeaveJoinToSyncs reports whether a node that holds that many owners of a topic should not forward the first rumor of another one. When
// many nodes start together, these rumors are half of all traffic, and the syncs on their new connections carry the same data once.
func LeaveJoinToSyncs(topic string, owners int, meter *load.Meter, now time.Time) bool {
	return topic == wire.Members && owners > pushedJoins && meter.Lag(now) >= load.SaturatedLag
}
