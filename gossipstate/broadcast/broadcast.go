// Package broadcast holds the types and limits of events, which package live sends and delivers. Section 25 of PROTOCOL.md specifies their
// encoding and the rules of delivery.
package broadcast

import "github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"

// Order is the ordering guarantee of an event. Its String method returns "fifo" or "causal".
type Order = eventlog.Order

const (
	// FIFO events are delivered after all earlier events of the same author.
	FIFO = eventlog.FIFO
	// Causal events are also delivered after all causal events that had been delivered on the author's node when they were sent.
	Causal = eventlog.Causal
)

// ParseOrder returns the order named "fifo" or "causal".
func ParseOrder(s string) (Order, error) { return eventlog.ParseOrder(s) }

// Selector selects the members that have all of some tags. It lists them separated by spaces, each as NAME=VALUE, or as NAME for any
// value. The empty Selector selects every member. Its method Matches tests the tags of one.
type Selector = eventlog.Selector

// Cursor records how far a subscriber has read. It is immutable, and can be marshalled as text or as binary data.
type Cursor = eventlog.Cursor

const (
	// Prefix begins the keys in which an author keeps its events.
	Prefix = eventlog.Prefix
	// MaxPayload is the limit on the payload of one event, in bytes.
	MaxPayload = eventlog.MaxPayload
)

var (
	// ErrTooManyCauses means that a causal event would depend on more than 256 concurrent events.
	ErrTooManyCauses = eventlog.ErrTooManyCauses
	// ErrBadSelector means that a Selector cannot be sent.
	ErrBadSelector = eventlog.ErrBadSelector
)
