package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// renewChain makes a new beat chain.
func (p *process) renewChain(now time.Time) {
	var seed [16]byte
	binary.BigEndian.PutUint64(seed[:], p.rng.Uint64())
	binary.BigEndian.PutUint64(seed[8:], p.rng.Uint64())
	p.me.RenewChain(seed, p.s.cfg.BeatLength, now, p.node.wall(now))
}

// selfOn returns the fields that the process signs in a digest on t.
func (p *process) selfOn(t *topic) gossipstate.Self {
	self := p.me.On(topicNames[t.index], t.index != members)
	if t.index == members {
		self.BeatT0 = uint64(p.node.wall(p.me.T0).UnixMilli())
	} else {
		self.Quota = p.s.quota
	}
	return self
}

// publishSelf signs the first digest of this process's generation, with the node's name: from here on it writes. It
// comes after the first sync, or when Config.FirstSync is over.
func (p *process) publishSelf() {
	if p.me.Published || p.leaving != nil || p.node.follows {
		return
	}
	now := p.s.now()
	if !p.raiseGeneration(p.heldGeneration()) {
		return
	}
	p.me.Publish(p.s.cfg.Liveness.BeatInterval)
	p.renewChain(now)
	var mutations []gossipstate.Mutation
	if name := p.topic[members].state.GetOwned(p.node.id, nameKey); !name.Live() {
		mutations = append(mutations, gossipstate.Mutation{Key: nameKey, Value: fmt.Appendf(nil, "n%d", p.node.index)})
	}
	for _, t := range p.topic {
		if held, _, ok := t.state.Digest(p.node.id); ok {
			t.published = held.Version // others have it: a restart ships one digest, not everything
		}
	}
	p.commitOwn(p.topic[members], mutations, now)
	p.transitions(p.engine.Start(now))
	p.beatRound()
	p.renew(now)
	p.mergeLost(p.topic[mainTopic], now)
}

// renew signs what this node holds of its own from an earlier generation as this one's.
func (p *process) renew(now time.Time) {
	for _, t := range p.topic {
		held, _, ok := t.state.Digest(p.node.id)
		if !ok || held.Generation == p.me.Generation {
			continue
		}
		p.life.GiveUp(topicNames[t.index], p.commitDecided)
		p.commitOwn(t, nil, now)
	}
}

const nameKey = "node.name"

// heldGeneration is the largest generation of this node's own copies, as loaded or as adopted from peers.
func (p *process) heldGeneration() wire.Generation {
	var largest wire.Generation
	for _, t := range p.topic {
		if d, _, ok := t.state.Digest(p.node.id); ok {
			largest = max(largest, d.Generation)
		}
		largest = max(largest, t.lost.Generation())
	}
	return largest
}

// raiseGeneration takes a generation above another's digest of this identity; false when there is none.
func (p *process) raiseGeneration(above wire.Generation) bool {
	if above == math.MaxUint64 {
		p.me.Conflict = true
		return false
	}
	p.me.Generation = max(p.me.Generation, above+1)
	p.node.disk.generation = p.me.Generation
	return true
}

// ErrNotRunning: the node is down, or has not published itself yet, or leaves, or another process uses its identity.
var ErrNotRunning = errors.New("sim: the node cannot write now")

// commit changes the node's own namespace on t. Errors are those of gossipstate.State.Prepare, and ErrNotRunning.
func (p *process) commit(t *topic, mutations []gossipstate.Mutation, now time.Time) error {
	return p.commitForgetting(t, mutations, p.life.ForgetBefore(now), now)
}

// commitForgetting is like commit, with the time before which tombstones may be dropped.
func (p *process) commitForgetting(t *topic, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) error {
	if !p.me.Writable() {
		return ErrNotRunning
	}
	wall := p.node.wall(now)
	pending, err := t.state.Prepare(p.selfOn(t), mutations, p.node.sign, wall, forgetBefore)
	if err != nil {
		return err
	}
	p.spend(1, len(mutations))
	p.checkSigned(t, pending, mutations)
	p.install(t, pending, false, now)
	return nil
}

// install makes a prepared change of the node's own namespace visible and publishes it.
func (p *process) install(t *topic, pending *gossipstate.Pending, recovered bool, now time.Time) {
	if recovered {
		p.life.Recovering(topicNames[t.index], pending, now)
	}
	if p.life.MustSave() {
		p.saveRecords()
	}
	p.node.said.record(t, pending)
	result := p.life.Install(topicNames[t.index], pending, recovered)
	p.checkCopy(t, p.node.id, &result)
	t.heldOf(p.node).onDisk = t.heldOf(p.node).said
	p.applied(t, p.node.id, &result, arrival{heard: true}, now)
	p.wakePublisher(t)
}

// commitOwn is commit for what cannot be refused.
func (p *process) commitOwn(t *topic, mutations []gossipstate.Mutation, now time.Time) {
	if err := p.commit(t, mutations, now); err != nil && !errors.Is(err, ErrNotRunning) {
		p.s.fail("node %d: a change of its own making on %s was refused: %v", p.node.index, topicNames[t.index], err)
	}
}

// receiveOwn handles an update of this node's own that came from a peer. What is not newer is an echo. One of an earlier
// generation, on a topic where this node has nothing, is its own state from before it lost its store. Any other was signed
// by another process, or before it lost its store under a clock that stood ahead: it moves above it once.
func (p *process) receiveOwn(t *topic, v *wire.Verified, a arrival, now time.Time) (gossipstate.Outcome, error) {
	d := &v.Update().Digest
	held, _, ok := t.state.Digest(p.node.id)
	if ok && d.Compare(&held) <= 0 && !p.lacks(t, d) || p.me.Conflict {
		p.node.Stale++
		return gossipstate.Stale, nil
	}
	if d.Generation >= p.me.Generation && !p.moveAbove(d, now) {
		return gossipstate.Stale, nil
	}
	outcome := gossipstate.Stale
	if !ok {
		var err error
		if outcome, _, err = p.apply(t, v, a, now); err != nil {
			return outcome, err
		}
	}
	p.renew(now)
	if p.lacks(t, d) {
		p.fetchOwn(t, a.from)
	}
	return outcome, nil
}

// moveAbove takes a generation above d, once per process.
func (p *process) moveAbove(d *wire.Digest, now time.Time) bool {
	p.node.OwnNewer++
	if !p.me.MayMoveAbove(d.Generation) || !p.raiseGeneration(d.Generation) {
		p.me.Conflict = true
		return false
	}
	p.me.Moved = true
	p.renewChain(now) // it is bound to the generation
	return true
}
