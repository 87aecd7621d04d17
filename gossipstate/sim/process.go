package sim

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file starts, ticks and stops the process of a node.

// process is one run of a node. It corresponds to the loop of package replica.
type process struct {
	*holder.Holder
	s     *Sim
	node  *node
	began time.Duration
	rng   *rand.Rand
	clock *wallclock.Guard
	topic [topics]*topic
	cpu   runQueue

	rejections []rejection

	links     []*link // by the node's edges; nil: not connected
	sessions  []*session
	pushTimer time.Time // when the earliest timer for the trees fires

	batch     *queuedBatch // that waits for the disk, or nil
	cutAfter  int          // if positive, the machine loses power after this many further transactions
	powerless bool         // that has happened: the current event is the last

	nextSlander time.Time
	slandered   int         // members, so far
	old         []wire.Beat // beats that came, to replay

	leaving         *leaving
	nextTick        time.Time // zero if no timer is set
	nextMaintenance time.Time
}

// topic is one state topic of a process.
type topic struct {
	*holder.Topic
	index  int
	waking bool      // a publication is due
	quiet  time.Time // none before it
	window policy.RumorWindow
	seen   bitset   // rumors, by their numbers
	held   []moment // by node: what State is known to hold, to check it
	sum    uint64   // of what is held, to compare nodes at no cost

	pending   *gossipstate.Pending // the change of its own that the node has signed last
	mutations []gossipstate.Mutation
}

// start starts n, which must be down. It stays down if its disk is full.
func (s *Sim) start(n *node) {
	n.starts++
	n.since = s.clock
	p := &process{
		s: s, node: n, began: s.clock, rng: rand.New(rand.NewPCG(s.cfg.Seed, uint64(n.index)<<32|n.starts)),
		links: make([]*link, len(n.edges)),
	}
	p.clock = wallclock.New(wallclock.DefaultLimit, wallclock.CheckWithin(s.cfg.Liveness.ForgetAfter), n.wall(s.now()))
	var err error
	if p.Holder, err = holder.New(p.holderConfig(), driver{p}, driver{p}, p.rng); err != nil {
		panic("sim: the configuration was checked: " + err.Error())
	}
	for i, name := range topicNames {
		p.topic[i] = &topic{Topic: p.Topic(name), index: i}
	}
	if n.lacksMain {
		p.topic[mainTopic].Topic = &holder.Topic{State: gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Topic: mainTopicName}))}
		p.topic[mainTopic].Tree = tree.New(tree.Node{})
	}
	n.proc = p
	n.said.forget()
	if p.exitOn(p.Start()) {
		return
	}
	if s.watcher != nil {
		s.watcher.started(p)
	}
	for _, e := range n.edges {
		if !e.transient {
			e.dial(0)
		}
	}
	p.setTimer()
	s.after(s.cfg.FirstSync, p, p.publishSelf)
}

// exitOn ends the process if a step of its start has failed, and reports that. Only the disk may be the cause.
func (p *process) exitOn(err error) bool {
	if err == nil {
		return false
	}
	if !errors.Is(err, errDiskFails) {
		p.s.fail("node %d cannot start: %v", p.node.index, err)
	}
	p.stop(false)
	return true
}

// publishSelf lets the node write. It follows the first sync, or the end of Config.FirstSync.
func (p *process) publishSelf() {
	if p.Me.Published || p.leaving != nil || p.node.follows {
		return
	}
	name := []gossipstate.Mutation{{Key: holder.KeyName, Value: []byte(p.node.name())}}
	if !p.exitOn(p.PublishSelf(name, p.s.now())) {
		p.exitOn(p.PublishTopics(p.s.now()))
	}
}

// stop ends the process. Only an orderly stop stores what it has last learned of others.
func (p *process) stop(orderly bool) {
	if orderly {
		for p.batch != nil {
			p.writeBatch()
		}
		p.Close(p.s.now())
		p.reportFlushed()
	}
	p.node.proc = nil
	for _, e := range p.node.edges {
		if e.conn != nil && e.conn.procs[e.side(p.node)] == p {
			e.conn.gone(e.side(p.node), orderly)
		}
	}
}

func (p *process) running() bool { return p != nil && p.node.proc == p }

// afterEvent does what follows from any input of the holder.
func (p *process) afterEvent() {
	if p.powerless {
		p.s.Vanish(p.node.index)
		return
	}
	p.SealAccess(p.s.now())
	p.CheckAdmitted(p.s.now())
	p.checkComplete()
	p.runEngine()
	p.flushPushes()
	p.setTimer()
	if p.s.watcher != nil {
		p.s.watcher.stepped(p)
	}
}

// setTimer schedules the next tick, unless an earlier one is scheduled.
func (p *process) setTimer() {
	due := p.NextTick(p.s.now(), p.s.cfg.Tick)
	if !p.nextTick.IsZero() && !due.Before(p.nextTick) {
		return
	}
	p.nextTick = due
	p.runAt(max(due.Sub(epoch), p.s.clock), func() {
		if p.nextTick.Equal(due) {
			p.nextTick = time.Time{}
			p.Meter.Woke(due, p.queued(), p.s.now())
			p.tick(p.s.now())
		}
	})
}

func (p *process) tick(now time.Time) {
	p.Transitions(p.Engine.Tick(now))
	if p.node.slanders {
		p.slander(now)
	}
	p.Tick(now)
	p.duePulls(now)
	p.dueSyncs()
	p.timeouts(now)
	if now.After(p.nextMaintenance) {
		p.nextMaintenance = now.Add(policy.MaintainEvery)
		p.maintain(now)
	}
}

// maintain does the work that can wait for a second.
func (p *process) maintain(now time.Time) {
	if cleaned := p.Maintain(now); cleaned && p.node.follows {
		if from, wants := p.PollBeats(now); len(wants) > 0 {
			p.pull(from, wire.Members, wants, func(policy.SessionResult) {})
		}
	}
	p.reportFlushed()
}
