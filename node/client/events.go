package client

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"slices"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// The kinds of an [Event].
const (
	Subscribed Kind = "subscribed" // from now on, no event is missed without a Gap
	Delivered  Kind = "event"      // a node has broadcast the event
	Gap        Kind = "gap"        // events of Author may have been missed, or of any node if that is ""
)

// Event is an item of [Client.WatchEvents].
type Event struct {
	Kind    Kind   `json:"-"`
	ID      string `json:"id"`     // unique in the network
	Author  string `json:"author"` // peer ID
	Name    string `json:"name"`
	Payload []byte `json:"payload"`
}

// Broadcast sends an event of at most 16 KiB to all holders of the topic. It returns once the node has stored it.
func (c *Client) Broadcast(ctx context.Context, name string, payload []byte) error {
	r := request{method: http.MethodPost, path: "/v1/broadcast/%s", query: c.params(), body: payload}
	return c.callNamed(ctx, name, r, nil)
}

// WatchEvents yields Subscribed, and then the later events with a name, or with any name for "". The events of each
// author arrive in order.
func (c *Client) WatchEvents(ctx context.Context, name string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		watch := apiclient.BroadcastWatch{Query: c.params("name", name)}
		follow(ctx, c, yield, func(conn *apiclient.Conn) error {
			return apiclient.Relay(watch.Open(ctx, conn), readEvent, yield)
		})
	}
}

func readEvent(raw apiclient.Event) ([]Event, error) {
	e := Event{Kind: Kind(raw.Name)}
	if !slices.Contains([]Kind{Subscribed, Delivered, Gap}, e.Kind) {
		return nil, nil
	}
	err := json.Unmarshal(raw.Data, &e)
	return []Event{e}, err
}
