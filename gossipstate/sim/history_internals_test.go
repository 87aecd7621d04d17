package sim

// This file holds all that histories know about the inside of a simulated process.

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func newHistorySim(setup historySetup) *Sim {
	cfg := DefaultConfig(setup.seed, setup.nodes)
	cfg.Followers = setup.followers
	cfg.Degree = 64
	cfg.Tick = 250 * time.Millisecond
	cfg.BeatLength = 256
	cfg.KeepAfter = historyKeepAfter
	cfg.TombstoneTTL = historyTombstoneTTL
	cfg.Liveness.ForgetAfter = day
	cfg.Liveness.BeatInterval = 2 * time.Second
	cfg.Liveness.Trusting = true
	s, err := New(cfg)
	if err != nil {
		panic(err)
	}
	if setup.authority {
		s.authority = s.nodes[0]
	}
	for _, n := range setup.withoutTopic {
		s.nodes[n].lacksMain = true
	}
	for _, n := range s.nodes {
		n.readsFeed = setup.feed && n.follows
	}
	if setup.quota != 0 {
		s.quota.Entries = setup.quota
	}
	if setup.memory != 0 {
		s.maxMemory = setup.memory << 10
	}
	return s
}

func isPartitioned(s *Sim) bool { return s.sides != nil }

func holdsMain(n *node) bool { return n.holds(mainTopic) }

func diskMayFail(p *process) bool { return p.diskFails() || p.cutAfter > 0 }

func writable(n *node) bool {
	return n.proc != nil && n.proc.Me.Writable() && n.proc.leaving == nil && !n.isFrozen()
}

func mainStateOf(p *process) *gossipstate.State { return p.topic[mainTopic].State }

func membersStateOf(p *process) *gossipstate.State { return p.topic[members].State }

// checksumOf changes whenever one of p's copies on Main does.
func checksumOf(p *process) uint64 { return p.topic[mainTopic].sum }

// accessListOf returns nil in an open network.
func accessListOf(p *process) *gossipstate.Access { return p.Access() }

// storedRulesOn returns the entries of the authority's access list on the disk of n.
func storedRulesOn(n, authority *node) (rules []wire.Entry) {
	if copies := n.disk.copies[members]; len(copies) > authority.index && copies[authority.index].state != nil {
		rules = copies[authority.index].state.pending.Entries()
	}
	return slices.DeleteFunc(rules, func(e wire.Entry) bool { return !strings.HasPrefix(e.Key, gossipstate.AccessPrefix) })
}

// ruleOn returns the authority's entry of the access list as p holds it, or nil.
func ruleOn(p *process, key string) *wire.Entry {
	return membersStateOf(p).GetOwned(p.s.authority.id, key).Entry
}

func keysAtRiskOn(p *process) []string { return p.Life.AtRisk(mainTopicName, p.s.now()) }

// mustCommit makes a change that the node may not refuse.
func mustCommit(p *process, topic int, mutations ...gossipstate.Mutation) {
	if _, err := p.Commit(p.topic[topic].Topic, mutations, p.s.now()); err != nil {
		p.s.fail("node %d refuses a change on %s: %v", p.node.index, topicNames[topic], err)
	}
}

func silenceOf(p *process, n *node) time.Duration { return p.s.now().Sub(p.Live.Heard(n.id)) }

func isShortOfSpace(s *Sim) bool {
	return s.quota.Entries < wire.MaxLargeEntries || s.maxMemory <= smallMemory<<10
}

// isFreed reports whether r is the withdrawal of a replaced value, which hides nothing.
func isFreed(r gossipstate.Record) bool { return origin.Of(r.Owner, r.Entry).Ending() == origin.Freed }

func setMain(p *process, tt *holder.Topic) {
	p.topic[mainTopic] = &topic{Topic: tt, index: mainTopic}
	clear(p.node.said.model[mainTopic])
}

// leaveMain takes the steps of replica.Replica.LeaveTopic that follow the confirmation.
func leaveMain(p *process) error {
	tt, now := p.Topic(mainTopicName), p.s.now()
	if err := p.LeaveTopic(tt, now); err != nil {
		return err
	}
	setMain(p, p.UnloadTopic(tt))
	p.node.lacksMain, p.node.lost = true, true // peers give its own copy back if it joins again
	for _, item := range tt.State.Items() {
		p.Disk.Rewrite(mainTopicName, item.Owner)
	}
	p.Life.Erase(mainTopicName)
	err := p.Disk.StoreChangedOwn(now)
	for p.Disk.FlushNow(now); p.batch != nil; {
		p.writeBatch()
	}
	return err
}

// joinMain takes the steps of replica.Replica.JoinTopic.
func joinMain(p *process) error {
	tt, err := p.CreateTopic(mainTopicName, p.s.now())
	if err != nil {
		return err
	}
	setMain(p, tt)
	p.node.lacksMain = false
	restore := func(c store.Copy) error { p.Restore(tt, &c); return nil }
	return errors.Join(p.LoadNotes(mainTopicName), diskStore{p}.Load(mainTopicName, restore), p.LoadRecords(tt), p.JoinTopic(tt, p.s.now()))
}

// readFeed runs one feed stream, which takes no time.
func readFeed(reader, member *process) error {
	hello := &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: wire.Members}, {Topic: mainTopicName}}}
	ask := func(request *wire.SyncFrame) ([]*wire.SyncFrame, error) {
		answer, err := member.AnswerReader(request, member.s.now())
		return slices.Collect(answer.Frames()), err
	}
	answers, err := ask(&wire.SyncFrame{Hello: hello})
	if err != nil {
		return err
	}
	s := reader.NewSync(member.Self)
	err = syncer.GreetFeed(s).Receive(answers[0])
	for m := syncer.ReadFeed(s); err == nil; {
		requests, step := m.Next()
		for _, request := range requests {
			if answers, err = ask(request); err != nil {
				return err
			}
		}
		switch step {
		case syncer.Finished:
			return nil
		case syncer.Decide:
			err = m.Decide()
		default:
			err, answers = takeFeedFrame(reader, s, m, answers[0]), answers[1:]
		}
	}
	return err
}

func takeFeedFrame(reader *process, s *holder.Sync, m *syncer.Machine, f *wire.SyncFrame) error {
	if err := m.Receive(f); err != nil || f.Update == nil {
		return err
	}
	domain := reader.Topic(mainTopicName).Domain
	if f.Update.Topic == wire.Members {
		domain = public.Domain(networkName)
	}
	verified, err := wire.Verify(domain, f.Update.Update)
	if err != nil {
		return err
	}
	return s.Take(f.Update, &verified, true)
}
