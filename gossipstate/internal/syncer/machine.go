// Package syncer holds the order of the frames on a sync stream, as a state machine that packages replica and sim both run.
// holder.Sync decides what the frames say. A full sync has this order:
//
//	initiator                     responder
//	hello                   <-->  hello
//	for each topic whose fingerprints differ:
//	  wants                 <-->  updates, done          the rest of partial transfers, if there are any
//	  ask                   <-->  cells or hashes        repeated until the difference is known
//	  items                 <-->  wants, updates, done
//	  updates, done          -->
//	for each topic that needs a review:
//	  review                <-->  review
//	  wants                 <-->  updates, done          what the responder has received meanwhile
//
// The driver moves the bytes, verifies signatures and paces transfers. The package is pure.
package syncer

import (
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrUnexpectedFrame is the fault of a peer that sends a frame out of turn.
var ErrUnexpectedFrame = fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)

// Step is what a Machine needs from its driver.
type Step uint8

const (
	// Finished means that the exchange has ended. The driver may begin another on the same stream.
	Finished Step = iota
	// Decide asks for a call of Machine.Decide.
	Decide
	// Receive asks for the peer's next frame, in Machine.Receive.
	Receive
	// ReceiveUpdates is like Receive, during a transfer. The driver verifies each update that Machine.Receive accepts, and passes
	// it to holder.Sync.Take before it takes any other step.
	ReceiveUpdates
	// SendUpdates asks the driver to send what Machine.NextUpdates returns, and then to call Machine.UpdatesSent.
	SendUpdates
	// Store asks the driver to write all copies to disk, and then to call Machine.Stored.
	Store
)

// Machine is one side of one exchange. Only Decide, NextUpdates and Release use the Holder, so a driver can check a peer's frames
// on another goroutine. After an error, the driver resets the stream and calls Release.
type Machine struct {
	Hello *wire.SyncHello // the peer's, once it has arrived
	Items wire.SyncItems  // the latest list that the peer has sent
	Wants []wire.Want     // the latest that the peer has sent

	sync   *holder.Sync
	topic  string // that the exchange has reached
	claims bool   // the session may have claimed copies of that topic
	outbox []*wire.SyncFrame

	step     Step
	onDecide func() error
	onFrame  func(*wire.SyncFrame) error
	onClose  func() // nil unless the peer may close the stream now
	onStored func(error) error
	upload   upload
}

// Next returns the frames to send, and the step to take after that.
func (m *Machine) Next() ([]*wire.SyncFrame, Step) {
	frames := m.outbox
	m.outbox = nil
	return frames, m.step
}

// Topic returns the topic of the transfer in progress.
func (m *Machine) Topic() string { return m.topic }

// Decide lets the Holder decide how the exchange continues.
func (m *Machine) Decide() error { return m.onDecide() }

// Receive checks and takes the peer's next frame.
func (m *Machine) Receive(f *wire.SyncFrame) error {
	if m.step != Receive && m.step != ReceiveUpdates {
		return ErrUnexpectedFrame
	}
	m.onClose = nil
	return m.onFrame(f)
}

// Closed takes the end of the peer's frames, and reports whether the exchange may end there.
func (m *Machine) Closed() bool {
	if m.onClose == nil {
		return false
	}
	m.onClose()
	return true
}

// Stored takes the result of the step Store.
func (m *Machine) Stored(err error) error { return m.onStored(err) }

// HasClaims reports whether Release has anything to do.
func (m *Machine) HasClaims() bool { return m.claims }

// Release lets other sessions request the copies that this one has requested.
func (m *Machine) Release() {
	if m.claims {
		m.claims = false
		m.sync.Release(m.topic)
	}
}

// The methods below enter a state. So does every function named then.

func (m *Machine) finish() { m.step = Finished }

// try runs f with the Holder. f must enter the next state, or fail.
func (m *Machine) try(f func() error) { m.step, m.onDecide = Decide, f }

// decide is try for a function that cannot fail.
func (m *Machine) decide(f func()) {
	m.try(func() error {
		f()
		return nil
	})
}

// expect passes the peer's frames to f, until f enters another state.
func (m *Machine) expect(f func(*wire.SyncFrame) error) { m.step, m.onFrame = Receive, f }

func (m *Machine) send(frames ...*wire.SyncFrame) { m.outbox = append(m.outbox, frames...) }

// expectHello receives the peer's hello into m.Hello.
func (m *Machine) expectHello(then func()) {
	m.expect(func(f *wire.SyncFrame) error {
		if f.Hello == nil {
			return fmt.Errorf("%w: no hello", wire.ErrMalformed)
		}
		m.Hello = f.Hello
		then()
		return nil
	})
}

// expectItems receives a list into m.Items. It must be sorted by owner, without duplicates.
func (m *Machine) expectItems(then func()) {
	m.Items = wire.SyncItems{}
	m.expect(func(f *wire.SyncFrame) error {
		part, items := f.Items, m.Items.Items
		switch {
		case part == nil, part.Topic != m.topic:
			return ErrUnexpectedFrame
		case m.Items.More && part.Partial != m.Items.Partial:
			return ErrUnexpectedFrame
		case part.More && len(part.Items) == 0:
			return fmt.Errorf("%w: empty item frame that is not the last", wire.ErrMalformed)
		}
		for _, item := range part.Items {
			if len(items) > 0 && items[len(items)-1].Owner.Compare(item.Owner) >= 0 {
				return fmt.Errorf("%w: items out of order", wire.ErrMalformed)
			}
			items = append(items, item)
		}
		if len(items) > wire.MaxOwners {
			return fmt.Errorf("%w: over %d items", wire.ErrTooLarge, wire.MaxOwners)
		}
		m.Items = *part
		m.Items.Items = items
		if !part.More {
			then()
		}
		return nil
	})
}

// expectReport receives the request or the report of a review, and then runs decide with the Holder.
func (m *Machine) expectReport(decide func()) {
	m.expect(func(f *wire.SyncFrame) error {
		more, err := m.sync.TakeReport(m.topic, f)
		if err == nil && !more {
			m.decide(decide)
		}
		return err
	})
}
