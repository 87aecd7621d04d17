// This file drives the lifetime engine, which decides when data may go.

package sim

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (p *process) newLifetime() *lifetime.Engine {
	s := p.s
	return lifetime.New(lifetime.Config{
		Self: p.node.id, Trusted: s.cfg.Liveness.Trusting || s.authority != nil, Follower: p.node.follows,
		Keep: s.cfg.Keep, KeepAfter: s.cfg.KeepAfter, ForgetAfter: s.cfg.Liveness.ForgetAfter, TombstoneTTL: s.cfg.TombstoneTTL,
	}, lifetime.Node{
		Self: &p.me, Table: p.live, Wall: p.node.wall,
		Peer:   func(wire.ID) lifetime.Peer { return lifetime.Peer{ListsTopics: true, Settles: true} },
		Lacks:  func(member wire.ID, topic string) bool { return !s.byID[member].holds(topicOf(topic)) },
		Space:  func(string) lifetime.Space { return lifetime.Space{Quota: s.quota, Leaving: p.refused} },
		Stored: func() time.Time { return p.flushed },
	}, rand.New(rand.NewPCG(s.cfg.Seed+p.node.starts, uint64(p.node.index))))
}

func (a arrival) forLifetime() lifetime.Arrival {
	if a.from == nil {
		return lifetime.Arrival{}
	}
	return lifetime.Arrival{From: a.from.Owner, Age: a.age, Beat: a.beat, Rumor: a.by == byRumor}
}

// noteGone tells the state of Main that a member has gone or come back.
func (p *process) noteGone(tr *liveness.Transition) {
	p.topic[mainTopic].state.SetGone(tr.Owner, tr.To == liveness.Dead || tr.To == liveness.Left, p.node.wall(tr.At))
}

// tickLifetime hides expired entries, and makes the commits and drops that are due.
func (p *process) tickLifetime(now time.Time) {
	t := p.topic[mainTopic]
	p.life.Tick(now)
	p.runLifetime(now)
	if p.node.follows {
		t.state.SetExpiryLag(policy.FollowerLag)
	}
	p.notify(t, t.state.Expire(p.node.wall(now)))
	for c := range p.life.Commits() {
		p.commitDecided(c)
	}
	p.runLifetime(now)
}

// commitDecided makes a commit of the engine. Only the quota may prevent that.
func (p *process) commitDecided(c lifetime.Commit) {
	if p.s.watcher != nil {
		p.s.watcher.commits(p, &c)
	}
	err := p.commitForgetting(p.topic[topicOf(c.Topic)], c.Mutations, c.ForgetBefore, p.s.now())
	if err != nil && !errors.As(err, new(*gossipstate.QuotaError)) {
		p.s.fail("node %d cannot %s: %v", p.node.index, c.Purpose, err)
	}
}

// runLifetime carries out the engine's pending decisions.
func (p *process) runLifetime(now time.Time) {
	for ready, more := p.life.Ready(); more; ready, more = p.life.Ready() {
		if p.s.watcher != nil {
			p.s.watcher.decided(p, &ready)
		}
		for _, gone := range ready.Gone {
			p.live.Forget(gone.Owner, now)
			p.life.DropMember(gone)
		}
		for _, c := range ready.Changes {
			t := p.topic[topicOf(c.Topic)]
			if c.Dropped.Version != 0 {
				t.setHeld(p.s.byID[c.Dropped.Owner], nil)
				t.unlist(&c.Dropped)
			}
			p.notify(t, c.Events)
		}
		for _, want := range ready.Sync {
			holds := func(peer *policy.Peer) bool { return p.s.byID[peer.Owner].holds(topicOf(want.Topic)) }
			lifetime.RequestSync(want.Owner, p.peers, holds, p.rng, now)
		}
	}
}

// watcher sees what the readers and the operator of each node would see. The checker of histories is one.
type watcher interface {
	started(*process)
	changed(*process, []gossipstate.Event) // on Main
	decided(*process, *lifetime.Ready)
	commits(*process, *lifetime.Commit)
	flushed(*process)
	stepped(*process) // after each event of the process
}

func (p *process) notify(t *topic, events []gossipstate.Event) {
	if p.s.watcher != nil && t.index == mainTopic && len(events) > 0 {
		p.s.watcher.changed(p, events)
	}
}
