package api

// This file holds the types and the client methods of broadcasts.

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
)

// Names of the events of GET /v1/broadcast, in addition to EventGap.
const (
	EventSubscribed = "subscribed" // the start of the subscription is fixed; no later event is missed without a gap
	EventBroadcast  = "event"      // a broadcast event
	EventSkipped    = "skipped"    // an event of another name, which a consumer should acknowledge too
)

// BroadcastSent is the result of sending an event.
type BroadcastSent struct {
	ID        string `json:"id"`
	Seq       Uint64 `json:"seq"`
	Name      string `json:"name"`
	Order     string `json:"order"`
	Size      int    `json:"size"`           // bytes of the payload
	Wait      *Wait  `json:"wait,omitempty"` // set if the request asked to wait
	Duplicate bool   `json:"duplicate,omitempty" doc:"with order=total: an earlier request with the same id added the record"`
}

// BroadcastEvent is a delivered event.
type BroadcastEvent struct {
	ID      string   `json:"id" doc:"AUTHOR/GENERATION/SEQ, or GROUP:SEQ in total order; unique in the network"`
	Author  string   `json:"author"`
	Seq     Uint64   `json:"seq" doc:"counts the author's events of all names from 1, or all records in total order"`
	Name    string   `json:"name"`
	Order   string   `json:"order"`
	Time    Time     `json:"time" doc:"by the author's clock, or the leader's in total order"`
	Payload []byte   `json:"payload"` // base64
	Text    *string  `json:"text,omitempty" doc:"the payload as text, if it is printable UTF-8"`
	Causes  []string `json:"causes,omitempty" doc:"the events that this one directly depends on"`
	Missing []string `json:"missing,omitempty" doc:"the causes that may not have been delivered before this event"`
	Tags    []string `json:"tags,omitempty" doc:"only members with all of these tags run handlers for the event"`
}

// BroadcastGap reports events of one author that the subscriber will not get.
type BroadcastGap struct {
	ID     string `json:"id" doc:"the position after the gap, to acknowledge"`
	Author string `json:"author" doc:"empty in total order, and if events of any author may have been missed"`
	From   Uint64 `json:"from" doc:"the first missed seq; 0 if the number of missed events is unknown, and may be zero"`
	To     Uint64 `json:"to" doc:"the last missed seq, or 0"`
}

// broadcastMark is the data of the events subscribed and skipped.
type broadcastMark struct {
	ID string `json:"id,omitempty" doc:"the skipped event, to acknowledge"`
}

// Delivery is one item of WatchBroadcast.
type Delivery struct {
	Type  string          `json:"type"`         // EventSubscribed, EventBroadcast, EventGap, EventSkipped or EventReset
	ID    string          `json:"id,omitempty"` // for Ack; "" for EventSubscribed
	Event *BroadcastEvent `json:"event,omitempty"`
	Gap   *BroadcastGap   `json:"gap,omitempty"`
}

// Consumer is a named position in the events of a topic, which the node stores.
type Consumer struct {
	Name    string `json:"name"`
	Pending int    `json:"pending" doc:"retained events that the consumer has not acknowledged"`
}

// acknowledgement lists the deliveries that a consumer has processed.
type acknowledgement struct {
	IDs []string `json:"ids" minItems:"1" maxItems:"4096" doc:"each ID also acknowledges all earlier events of its author"`
}

// BroadcastOptions are the options of Broadcast. The zero value sends a FIFO event and does not wait.
type BroadcastOptions struct {
	Order       string        // "fifo", "causal" or OrderTotal
	ID          string        // with OrderTotal: a record with the same name and ID is not added again
	Fence       string        // with OrderTotal: LOCK:TOKEN; the code is not-holder unless the token holds the lock
	Wait        string        // a number or "all": return once that many other live members have the event; "": do not wait
	WaitTimeout time.Duration // 0: 10 s; if it expires or the node stops, the code is not-seen, but the event is still delivered

	Tags broadcast.Selector // only these members run handlers for the event; not with OrderTotal
}

// SubscribeOptions select what WatchBroadcast yields. The zero value selects all subsequent events.
type SubscribeOptions struct {
	Name     string // only events of this name
	Replay   bool   // start at the oldest retained event
	Consumer string // start after what this consumer has acknowledged; see CreateConsumer. It cannot be combined with Replay.
	After    string // with WithTotalOrder: start after the delivery with this ID, from any node
}

func decodeDelivery(raw rawEvent) (Delivery, error) {
	switch raw.Name {
	case EventBroadcast:
		e, err := decodeEvent[BroadcastEvent](raw)
		return Delivery{Type: raw.Name, ID: e.ID, Event: &e}, err
	case EventGap:
		g, err := decodeEvent[BroadcastGap](raw)
		return Delivery{Type: raw.Name, ID: g.ID, Gap: &g}, err
	}
	m, err := decodeEvent[broadcastMark](raw)
	return Delivery{Type: raw.Name, ID: m.ID}, err
}

const consumerPath = "/v1/consumers/"
