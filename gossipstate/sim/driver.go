package sim

import (
	"crypto/ed25519"
	"encoding/binary"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file connects the holder of a process to the simulated clock, network and disk, and to the checks.

// driver implements holder.Env, holder.Driver, holder.Tracer and syncer.Topics.
type driver struct{ p *process }

// watcher sees what the readers and the operator of each node would see. The checker of histories is one.
type watcher interface {
	started(*process)
	signed(*process, *gossipstate.Pending)               // a stored change of its own on Main, before its events
	changed(*process, []gossipstate.Event, holder.Cause) // on Main
	decided(*process, *lifetime.Ready)
	commits(*process, *lifetime.Commit)
	flushed(*process) // all that it holds is on disk
	stepped(*process) // after each event of the process
}

func (p *process) holderConfig() holder.Config {
	n, c := p.node, &p.s.cfg
	private := c.Liveness.Trusting || p.s.authority != nil
	cfg := holder.Config{
		Self: n.id, Network: networkName, Store: diskStore{p}, Tracer: driver{p},
		Follower: n.follows, MayRead: n.readsFeed, Gated: private,
		Trusted: private && !n.follows, KeepsKeys: private, Quota: p.s.quota,
		AntiEntropy: c.AntiEntropy, FirstSync: c.FirstSync,
		Keep: c.Keep, KeepAfter: c.KeepAfter, TombstoneTTL: c.TombstoneTTL,
		Neighbours: policy.NeighboursWanted, MaxMemory: p.s.maxMemory, Liveness: c.Liveness,
		SketchCells: func(int) int { return reconcile.MinPrefix }, // more would only save CPU time, and cost memory
	}
	if n.isFounder() {
		cfg.FirstSync = 0 // it does not wait to be told that its empty state is current
	}
	if !n.lacksMain {
		cfg.Topics = []string{mainTopicName}
	}
	if p.s.authority != nil {
		cfg.Authorities = []wire.ID{p.s.authority.id}
	}
	return cfg
}

func (d driver) Now() time.Time               { return d.p.s.now() }
func (d driver) Wall(t time.Time) time.Time   { return d.p.node.wall(t) }
func (d driver) Clock() wallclock.Verdict     { return d.p.clock.Judge(d.readClock()) }
func (d driver) Sign(message []byte) []byte   { return ed25519.Sign(d.p.node.key, message) }
func (d driver) Name(peer wire.ID) string     { return d.p.s.byID[peer].name() }
func (driver) Admits(wire.ID) bool            { return true }
func (d driver) Connected(peer wire.ID) bool  { return d.p.linkTo(peer) != nil }
func (d driver) HasPeers() bool               { return len(d.p.Peers) > 0 }
func (d driver) ExpectsPeers(empty bool) bool { return empty && !d.p.node.isFounder() }
func (driver) Unreachable(string) []wire.ID   { return nil }

func (d driver) Topics() []string          { return d.p.node.topics() }
func (d driver) HasLeft(topic string) bool { return topic == mainTopicName && d.p.node.lacksMain }

func (d driver) readClock() wallclock.Reading {
	return wallclock.Reading{Wall: d.Wall(d.Now()), Uptime: d.p.s.clock - d.p.began}
}

func (d driver) NewChain() (seed [16]byte, length uint32) {
	binary.BigEndian.PutUint64(seed[:], d.p.rng.Uint64())
	binary.BigEndian.PutUint64(seed[8:], d.p.rng.Uint64())
	return seed, d.p.s.cfg.BeatLength
}

func (driver) AwaitDisk(write func() error) error   { return write() }
func (driver) RefusalBegan()                        {}
func (driver) Log(holder.Level, string, ...any)     {}
func (d driver) Transition(tr *liveness.Transition) { d.p.sawTransition(tr) }
func (d driver) Publish(tt *holder.Topic)           { d.p.wakePublisher(d.topic(tt)) }
func (d driver) Dial(member wire.ID)                { d.p.s.dial(d.p.node, d.p.s.byID[member]) }
func (d driver) topic(tt *holder.Topic) *topic      { return d.p.topic[topicOf(tt.Name)] }

func (d driver) FinishBatch() error { return d.p.batch.commit(d.p) }

func (d driver) WriteBatch(b disk.Batch) {
	d.p.batch = &queuedBatch{Batch: b}
	d.p.runAt(d.p.s.clock+batchDelay, d.p.writeBatch)
}

func (d driver) Prepared(tt *holder.Topic, pending *gossipstate.Pending, mutations []gossipstate.Mutation) {
	if d.p.diskFails() {
		d.p.node.signedUnstored = true
	}
	t := d.topic(tt)
	t.pending, t.mutations = pending, mutations
	d.p.spend(1, len(mutations))
	d.p.node.said.record(t, pending)
}

func (d driver) Tried(tt *holder.Topic, v *wire.Verified, result *gossipstate.Result, err error) {
	d.p.s.note(uint64(result.Outcome))
	d.p.checkApplied(d.topic(tt), v, result, err)
}

func (d driver) Committing(c *lifetime.Commit) {
	if w := d.p.s.watcher; w != nil {
		w.commits(d.p, c)
	}
}

func (d driver) Applied(tt *holder.Topic, old, current *wire.Digest, a holder.Arrival) {
	p, t := d.p, d.topic(tt)
	if current.Owner != p.Self || a.From != (wire.ID{}) {
		return // Tried has checked it
	}
	if a.Cause == holder.CauseRecovered {
		p.node.Merges++
		p.node.said.adopt(t, p.Self)
	} else {
		p.checkSigned(t, t.pending, t.mutations)
	}
	p.checkCopy(t, p.Self, old)
	if w := p.s.watcher; w != nil && t.index == mainTopic {
		w.signed(p, t.pending)
	}
}

func (d driver) Notify(tt *holder.Topic, events []gossipstate.Event, cause holder.Cause) {
	if w := d.p.s.watcher; w != nil && tt.Name == mainTopicName && len(events) > 0 {
		w.changed(d.p, events, cause)
	}
}

func (d driver) Decided(ready *lifetime.Ready, _ time.Time) {
	if w := d.p.s.watcher; w != nil {
		w.decided(d.p, ready)
	}
	for _, c := range ready.Changes {
		if c.Dropped.Version != 0 {
			d.p.topic[topicOf(c.Topic)].setHeld(d.p.s.byID[c.Dropped.Owner], nil)
		}
	}
}

func (d driver) AccessChanged(*gossipstate.Access) {
	p := d.p
	p.s.parted = p.s.clock
	for _, l := range p.links {
		if l != nil && !p.admits(l.peer) {
			p.s.after(0, nil, l.conn.edge.drop)
		}
	}
}

func (d driver) ContactDecided(neighbours []liveness.Member, alone bool, _ time.Time) {
	for i := range neighbours {
		neighbours[i].Clock -= d.p.node.ahead // the failure detector here runs on the true time
	}
	d.p.clock.CompareWith(neighbours, alone, d.readClock())
}

func (d driver) AssumeLead(lead time.Duration) { d.p.clock.Assume(lead) }
func (d driver) FollowTime(member time.Time)   { d.p.clock.Follow(member, d.readClock()) }

func (d driver) FetchOwn(tt *holder.Topic, from wire.ID, want wire.Want) {
	p := d.p
	p.s.after(0, p, func() {
		p.pull(from, tt.Name, []wire.Want{want}, func(result policy.SessionResult) { p.FetchedOwn(tt, from, result, p.s.now()) })
	})
}

func (d driver) Count(name, label string, n uint64) {
	if counter := d.p.node.counterOf(name, label); counter != nil {
		*counter += n
	}
	if label == "stored_damaged" || label == "member_table_full" {
		d.p.s.fail("node %d has dropped a copy: %s", d.p.node.index, label)
	}
}
