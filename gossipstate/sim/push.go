// This file drives the push tree of the main topic.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (p *process) newTree() *tree.Tree {
	state := p.topic[mainTopic].State
	return tree.New(tree.Node{
		Topic: Main, Load: &p.Meter,
		Peers: func() []wire.ID {
			return p.Peers.ForPushes(p.node.id, func(peer *policy.Peer) bool {
				return peer.TakesBeats && p.s.byID[peer.Owner].holds(mainTopic)
			})
		},
		Held: func(owner wire.ID) wire.Version {
			item, _ := state.Item(owner)
			return item.Version
		},
		Update: func(owner wire.ID, after wire.Version, _ wire.ID) (wire.Update, bool) {
			return tree.Delta(state, owner, after)
		},
		Writable: func(peer wire.ID) bool { return p.linkTo(peer) != nil },
	})
}

// flushPushes sends the frames that are due, and sets a timer for the next ones.
func (p *process) flushPushes() {
	now := p.s.now()
	for _, f := range p.tree.Frames(now) {
		l := p.linkTo(f.To)
		if l.pushes == nil {
			l.pushes = l.open(pushSender{p, l}, func(other *process, st *stream) receiver {
				return pushReceiver{other, st.linkOf(other)}
			})
		}
		p.node.Pushes++
		p.node.PushBytes += uint64(l.pushes.send(l.side, &f.PushFrame, len(wire.MarshalPushFrame(&f.PushFrame))))
	}
	next := p.tree.Next()
	if !next.IsZero() && (!p.pushTimer.After(now) || next.Before(p.pushTimer)) {
		p.pushTimer = next
		p.runAt(p.s.clock+max(next.Sub(now), time.Microsecond), func() {}) // every event ends in flushPushes
	}
}

// pushSender is the end of a push stream that writes.
type pushSender struct {
	p    *process
	link *link
}

func (pushSender) receive(any) {}

func (s pushSender) ended(bool) {
	s.link.pushes = nil
	s.p.tree.Lost(s.link.Owner, s.p.s.now())
}

// pushReceiver is the end of a push stream that reads.
type pushReceiver struct {
	p    *process
	link *link
}

func (pushReceiver) ended(bool) {}

func (r pushReceiver) receive(frame any) {
	f, p, now := frame.(*wire.PushFrame), r.p, r.p.s.now()
	t := p.topic[mainTopic]
	for i := range f.Updates {
		d := &f.Updates[i].Digest
		if held, _, ok := t.State.Digest(d.Owner); ok && d.Compare(&held) <= 0 {
			p.node.Stale++
			continue
		}
		v, err := p.s.verify(t, &f.Updates[i])
		if err != nil {
			p.s.fail("node %d pushed an update that does not verify: %v", r.link.peer.index, err)
			return
		}
		p.spend(1, len(v.Update().Entries))
		_, _, _ = p.Receive(t.Topic, v, holder.Arrival{From: r.link.Owner, Cause: holder.CauseRumor, Heard: true, Pushed: true}, now)
	}
	p.tree.Receive(r.link.Owner, f, now)
}
