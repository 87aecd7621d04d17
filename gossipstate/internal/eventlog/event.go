package eventlog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Limits of one event.
const (
	MaxPayload = 16 << 10 // bytes
	MaxCauses  = 256
)

// ErrTooManyCauses means that a causal event would have to name more than MaxCauses concurrent events.
var ErrTooManyCauses = errors.New("a causal event would depend on more than 256 concurrent events")

// payloadError reports a payload larger than MaxPayload.
type payloadError struct{ Size int }

func (e *payloadError) Error() string {
	return fmt.Sprintf("the payload is %d bytes, the limit is %d", e.Size, MaxPayload)
}

// orderError reports an unknown order.
type orderError struct{ Order string }

func (e *orderError) Error() string {
	return fmt.Sprintf("order %.40q is not supported: the valid orders are fifo and causal", e.Order)
}

// Order is the ordering guarantee of an event.
type Order uint8

const (
	// FIFO events are delivered after all earlier events of the same author.
	FIFO Order = iota
	// Causal events are also delivered after all causal events that had been delivered on the author's node when they were sent.
	Causal
)

// ParseOrder returns the order named "fifo" or "causal", or an *orderError.
func ParseOrder(s string) (Order, error) {
	for _, o := range []Order{FIFO, Causal} {
		if s == o.String() {
			return o, nil
		}
	}
	return 0, &orderError{s}
}

// String returns "fifo" or "causal".
func (o Order) String() string {
	switch o {
	case FIFO:
		return "fifo"
	case Causal:
		return "causal"
	}
	return fmt.Sprintf("Order(%d)", o)
}

// Position is a place in one author's events. The zero Position precedes all of them.
type Position struct {
	// Generation is the author's generation when it sent the event. It keeps positions unique if the author loses its store.
	Generation gossipstate.Generation
	// Seq counts the author's events from 1. It continues across restarts.
	Seq uint64
}

// Compare orders positions by generation and then by sequence number.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Generation, other.Generation), cmp.Compare(p.Seq, other.Seq))
}

func (p Position) before(other Position) bool { return p.Compare(other) < 0 }

// ID identifies an event.
type ID struct {
	Author gossipstate.ID
	Position
}

// Message is the part of an event that its sender chooses.
type Message struct {
	Name    string // see gossipstate.CheckName
	Order   Order
	Payload []byte   // at most MaxPayload bytes
	Tags    Selector // the members that should act on the event; it is delivered to all
}

// Check returns a *gossipstate.NameError, an *orderError, a *payloadError or ErrBadSelector if m cannot be sent.
func (m *Message) Check() error {
	switch {
	case m.Order > Causal:
		return &orderError{m.Order.String()}
	case len(m.Payload) > MaxPayload:
		return &payloadError{len(m.Payload)}
	case !m.Tags.valid():
		return ErrBadSelector
	}
	return gossipstate.CheckName("event", m.Name)
}

// Event is a message that has been sent. Its payload shares memory with the state and must not be modified.
type Event struct {
	ID ID
	Message
	Time   time.Time // by the author's clock, in whole milliseconds
	Causes []ID      // events that must be delivered first; none for a FIFO event
	// Missing lists the causes that may not have been delivered before this event. The Sequencer sets it.
	Missing []ID
}

// Gap reports events of one author that will not be delivered.
type Gap struct {
	// From and To are the first and last sequence numbers that were missed. Both are 0 if the number of events is unknown; it may
	// then be zero.
	From, To uint64
}

// Delivery is an event or a gap.
type Delivery struct {
	// At is the author, and the subscriber's position in that author's events after this delivery. For an event it is the event's ID.
	At    ID
	Event *Event // nil for a gap
	Gap   Gap
}
