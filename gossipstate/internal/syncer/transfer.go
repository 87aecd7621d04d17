package syncer

import (
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds transfers: a run of updates in one direction, which ends with the frame done.

// upload is the transfer that this side is sending.
type upload struct {
	wants       []wire.Want // that have yet to be answered
	once        bool        // see holder.Sync.Answers
	prioritized bool
	then        func()
}

func (m *Machine) sendUpdates(u upload) { m.step, m.upload = SendUpdates, u }

// HasUpdates reports whether NextUpdates may return more.
func (m *Machine) HasUpdates() bool { return len(m.upload.wants) > 0 }

// NextUpdates returns the next batch to send, which may be empty. Batches keep a large topic from being in memory twice.
func (m *Machine) NextUpdates() (batch holder.Batch) {
	u := &m.upload
	if !u.prioritized {
		u.prioritized, u.wants = true, slices.Clone(u.wants) // the simulator shares frames between both sides
		m.sync.Prioritize(m.topic, u.wants)
	}
	batch, u.wants = m.sync.Answers(m.topic, u.wants, policy.MaxUpdate, u.once)
	return batch
}

// UpdatesSent ends the step SendUpdates. truncated is set if the driver has left some updates to a later session.
func (m *Machine) UpdatesSent(truncated bool) {
	end := func() {
		m.send(&wire.SyncFrame{Done: true, More: truncated})
		m.upload.then()
	}
	if !truncated {
		end()
		return
	}
	m.decide(func() {
		m.sync.Truncated = true
		m.sync.ForgetSent()
		end()
	})
}

// download describes what the peer may send before done. Anything else is a fault, because this node would pay for verifying it.
type download struct {
	asked    []wire.Want // sorted by owner
	anyOwner bool        // the peer chooses the updates
	wants    bool        // it may also send wants, which go into Machine.Wants
	then     func()
}

func (d *download) expects(owner wire.ID) bool {
	_, asked := slices.BinarySearchFunc(d.asked, owner, func(w wire.Want, id wire.ID) int { return w.Owner.Compare(id) })
	return asked || d.anyOwner
}

func (m *Machine) receiveUpdates(d download) {
	m.step, m.Wants = ReceiveUpdates, nil
	m.onFrame = func(f *wire.SyncFrame) error {
		switch {
		case f.Done:
			m.sync.Truncated = m.sync.Truncated || f.More
			d.then()
			return nil
		case f.Update != nil && f.Update.Topic == m.topic && d.expects(f.Update.Update.Digest.Owner):
			return nil
		case f.Wants == nil, f.Wants.Topic != m.topic, !d.wants:
			return ErrUnexpectedFrame
		case len(f.Wants.Wants) == 0:
			return fmt.Errorf("%w: no wants", wire.ErrMalformed)
		}
		m.Wants = append(m.Wants, f.Wants.Wants...)
		return CheckWants(m.Wants)
	}
}

// Pull returns the exchange that fetches wants, which are sorted by owner.
func Pull(s *holder.Sync, topic string, wants []wire.Want) *Machine {
	m := &Machine{sync: s, topic: topic}
	m.pull(wants, m.finish)
	return m
}

// pull fetches wants, with one request for each frame of them.
func (m *Machine) pull(wants []wire.Want, then func()) {
	if len(wants) == 0 {
		then()
		return
	}
	n := min(len(wants), wire.MaxFrameItems)
	m.sendWants(wants[:n])
	m.receiveUpdates(download{asked: wants[:n], then: func() { m.pull(wants[n:], then) }})
}

func (m *Machine) sendWants(wants []wire.Want) {
	m.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: m.topic, Wants: wants}})
}

// release ends the session's claims after the transfers of a topic.
func (m *Machine) release(then func()) {
	if !m.claims {
		then()
		return
	}
	m.decide(func() {
		m.Release()
		then()
	})
}

// CheckWants rejects wants that are not sorted by owner or that repeat an owner, because each want costs an answer.
func CheckWants(wants []wire.Want) error {
	if len(wants) > wire.MaxOwners {
		return fmt.Errorf("%w: over %d wants", wire.ErrTooLarge, wire.MaxOwners)
	}
	for i := 1; i < len(wants); i++ {
		if wants[i-1].Owner.Compare(wants[i].Owner) >= 0 {
			return fmt.Errorf("%w: wants out of order", wire.ErrMalformed)
		}
	}
	return nil
}
