// This file drives the push tree of the main topic.

package sim

import (
	"encoding/binary"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (d driver) Pushes() bool { return !d.p.node.follows }

func (driver) Limited(wire.ID) bool { return false }

func (d driver) TakesPushes(peer wire.ID) bool {
	l := d.p.linkTo(peer)
	return l != nil && l.TakesBeats && d.Pushes()
}

func (d driver) CanPush(peer wire.ID) bool { return d.p.linkTo(peer) != nil }

// hopsAt is where the signature of a simulated message holds its number of hops, after the time of its publication.
const hopsAt = 8

func publishedAt(m *wire.PushMessage) time.Duration {
	return time.Duration(binary.BigEndian.Uint64(m.Signature[:]))
}

// pushed returns r in the form that trees carry. Its signature has a size and a cost, but holds only statistics.
func (r *rumor) pushed() *wire.PushMessage {
	m := &wire.PushMessage{Data: r.data}
	binary.BigEndian.PutUint64(m.Seqno[:], uint64(r.number))
	binary.BigEndian.PutUint64(m.Signature[:], uint64(r.at))
	return m
}

func (d driver) SendToSubscribers(tt *holder.Topic, owner wire.ID, m *wire.PushMessage) {
	s := d.p.s
	r := &rumor{number: int(binary.BigEndian.Uint64(m.Seqno[:])), topic: mainTopic, author: s.byID[owner], data: m.Data, at: publishedAt(m)}
	for _, l := range d.p.links {
		if l.takes(r) && !tt.Tree.Reaches(l.Owner) {
			l.sendRumor(r, int(m.Signature[hopsAt])+1)
		}
	}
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
	s.p.tree.Lost(s.link.Owner)
}

// pushReceiver is the end of a push stream that reads.
type pushReceiver struct {
	p    *process
	link *link
}

func (pushReceiver) ended(bool) {}

func (r pushReceiver) receive(frame any) {
	f, p, now := frame.(*wire.PushFrame), r.p, r.p.s.now()
	if !p.node.holds(mainTopic) {
		return
	}
	t, from := p.topic[mainTopic], r.link.Owner
	p.tree.Receive(from, f, now)
	for i := range f.Updates {
		if v := r.verify(wire.MarshalUpdate(&f.Updates[i])); v != nil {
			p.spend(1, len(v.Update().Entries))
			p.ReceivePushedUpdate(t.Topic, v, from, now)
		}
	}
	for _, sent := range f.Messages {
		m := *sent
		m.Signature[hopsAt]++
		v := r.verify(m.Data)
		if v == nil {
			return
		}
		seen, pushed := p.tree.Seen(&v.Update().Digest)
		if seen {
			p.s.spread.Redundant++
		} else {
			p.s.spread.count(int(m.Signature[hopsAt]), p.s.clock-publishedAt(&m))
		}
		if !pushed { // a real node recognizes the others by their signatures
			p.spend(1, len(v.Update().Entries)) // both signatures share one equation
		}
		p.ReceivePush(t.Topic, v, &m, from, now)
	}
}

func (r pushReceiver) verify(data []byte) *wire.Verified {
	v, err := r.p.s.verifyEncoded(r.p.topic[mainTopic], data)
	if err != nil {
		r.p.s.fail("node %d pushed an update that does not verify: %v", r.link.peer.index, err)
		return nil
	}
	return v
}
