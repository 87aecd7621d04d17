package api

// This file holds the types and the client methods of broadcasts.

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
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

// BroadcastMark is the data of the events subscribed and skipped.
type BroadcastMark struct {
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

// Acknowledgement lists the deliveries that a consumer has processed.
type Acknowledgement struct {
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

// Broadcast sends an event with a payload of at most 16 KiB. It returns once the event is on the node's disk or, with OrderTotal,
// on those of a majority of the voters.
func (c *Client) Broadcast(ctx context.Context, name string, payload []byte, o BroadcastOptions) (BroadcastSent, error) {
	query := c.params("order", o.Order, "id", o.ID, "fence", o.Fence, "wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	query["tag"] = o.Tags.Terms()
	return callNamed[BroadcastSent](ctx, c, http.MethodPost, "event", "/v1/broadcast/", name, query, payload)
}

// SubscribeOptions select what WatchBroadcast yields. The zero value selects all subsequent events.
type SubscribeOptions struct {
	Name     string // only events of this name
	Replay   bool   // start at the oldest retained event
	Consumer string // start after what this consumer has acknowledged; see CreateConsumer. It cannot be combined with Replay.
	After    string // with WithTotalOrder: start after the delivery with this ID, from any node
}

// WatchBroadcast yields EventSubscribed, and then events and gaps in delivery order, until ctx ends or the caller stops. An error ends
// the sequence. The end of ctx yields no error.
func (c *Client) WatchBroadcast(ctx context.Context, o SubscribeOptions) iter.Seq2[Delivery, error] {
	query := c.params("name", o.Name, "consumer", o.Consumer, "order", c.order, "after", o.After)
	if o.Replay {
		query.Set("replay", "true")
	}
	return watchStream(ctx, c, func() streamReader[Delivery] {
		return &deliveryReader{apiclient.BroadcastWatch{Query: maps.Clone(query)}}
	})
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
	m, err := decodeEvent[BroadcastMark](raw)
	return Delivery{Type: raw.Name, ID: m.ID}, err
}

const consumerPath = "/v1/consumers/"

// CreateConsumer stores a new consumer at the present or, with replay, at the oldest retained event. An existing consumer is returned
// unchanged.
func (c *Client) CreateConsumer(ctx context.Context, name string, replay bool) (Consumer, error) {
	query := c.params("order", c.order)
	if replay {
		query.Set("replay", "true")
	}
	return callNamed[Consumer](ctx, c, http.MethodPut, "consumer", consumerPath, name, query, nil)
}

// Consumers returns the stored consumers of the topic, sorted by name.
func (c *Client) Consumers(ctx context.Context) ([]Consumer, error) {
	page, err := get[Page[Consumer]](ctx, c, "/v1/consumers", c.params("order", c.order))
	return page.Items, err
}

// DeleteConsumer removes a consumer. If there is none of that name, the error is an *Error with the code not-found.
func (c *Client) DeleteConsumer(ctx context.Context, name string) error {
	_, err := callNamed[json.RawMessage](ctx, c, http.MethodDelete, "consumer", consumerPath, name, c.params("order", c.order), nil)
	return err
}

// Ack records that a consumer has processed the deliveries with the given IDs, 1 to 4,096 of them, and all earlier ones of the same
// authors. It returns once the position is on the node's disk.
func (c *Client) Ack(ctx context.Context, consumer string, ids ...string) (Consumer, error) {
	if err := gossipstate.CheckName("consumer", consumer); err != nil {
		return Consumer{}, invalidName(err)
	}
	body, err := json.Marshal(Acknowledgement{ids})
	if err != nil {
		return Consumer{}, err
	}
	req, err := c.request(ctx, http.MethodPost, consumerPath+consumer+"/ack", c.params("order", c.order), body)
	if err != nil {
		return Consumer{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	return do[Consumer](c, req)
}

// callNamed sends a request to prefix + name. It checks the name first, because an invalid one could select another path.
func callNamed[T any](ctx context.Context, c *Client, method, what, prefix, name string, query url.Values, body []byte) (none T, _ error) {
	if err := gossipstate.CheckName(what, name); err != nil {
		return none, invalidName(err)
	}
	req, err := c.request(ctx, method, prefix+name, query, body)
	if err != nil {
		return none, err
	}
	return do[T](c, req)
}
