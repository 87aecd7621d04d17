package api

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"net/http"
	"net/url"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Broadcast sends an event with a payload of at most 16 KiB. It returns once the event is on the node's disk or, with OrderTotal,
// on those of a majority of the voters.
func (c *Client) Broadcast(ctx context.Context, name string, payload []byte, o BroadcastOptions) (BroadcastSent, error) {
	query := c.params("order", o.Order, "id", o.ID, "fence", o.Fence, "wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	query["tag"] = o.Tags.Terms()
	return callNamed[BroadcastSent](ctx, c, http.MethodPost, "event", "/v1/broadcast/", name, query, payload)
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
	return callJSON[Consumer](ctx, c, http.MethodPost, consumerPath+consumer+"/ack", c.params("order", c.order), acknowledgement{ids})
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
