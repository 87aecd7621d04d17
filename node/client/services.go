package client

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"time"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Instance is one instance of a service.
type Instance struct {
	Name    string            `json:"name"`
	ID      string            `json:"id"`      // unique on its node
	Node    string            `json:"node"`    // peer ID
	Address string            `json:"address"` // an IP address or host name; "" if none is known
	Port    int               `json:"port"`
	Tags    []string          `json:"tags"`
	Meta    map[string]string `json:"meta"`
	Healthy bool              `json:"healthy"`
	Stale   bool              `json:"stale"` // the client's node is cut off from Node, so Healthy is the last known value
}

// Registration describes an instance that the client's node offers. It may have one check.
type Registration struct {
	Name    string            `json:"name,omitempty"`    // "": the instance's ID
	Address string            `json:"address,omitempty"` // "": the node's address
	Port    int               `json:"port"`
	Tags    []string          `json:"tags,omitempty"`
	Meta    map[string]string `json:"meta,omitempty"`

	CheckHTTP string        `json:"check_http,omitempty"` // a URL that must answer with a status from 200 to 299
	CheckTCP  string        `json:"check_tcp,omitempty"`  // a HOST:PORT that must accept connections
	CheckTTL  time.Duration `json:"-"`                    // the time within which the program must call Renew
}

type registrationBody struct {
	Registration
	TTL string `json:"check_ttl,omitempty"`
}

const ownService = "/v1/node/services/%s"

// Register adds an instance to the node, or replaces the one with that ID.
func (c *Client) Register(ctx context.Context, id string, r Registration) error {
	body := registrationBody{r, apiclient.DurationParam(r.CheckTTL)}
	return c.callNamed(ctx, id, request{method: http.MethodPut, path: ownService, json: body}, nil)
}

// Renew reports that an instance with a CheckTTL is healthy.
func (c *Client) Renew(ctx context.Context, id string) error {
	return c.callNamed(ctx, id, request{method: http.MethodPut, path: ownService + "/check", json: struct{}{}}, nil)
}

// Deregister removes an instance from the node, or returns an error with the code not-found.
func (c *Client) Deregister(ctx context.Context, id string) error {
	return c.callNamed(ctx, id, request{method: http.MethodDelete, path: ownService}, nil)
}

// Services returns the instances of a service, healthy or not, sorted by name, node and ID. The name "" selects all
// services. The error has the code not-found if no node offers the named service.
func (c *Client) Services(ctx context.Context, name string) (_ []Instance, err error) {
	var p page[Instance]
	if name == "" {
		err = c.call(ctx, request{method: http.MethodGet, path: "/v1/services"}, &p)
	} else {
		err = c.callNamed(ctx, name, request{method: http.MethodGet, path: "/v1/services/%s"}, &p)
	}
	return p.Items, err
}

// WatchServices yields the instances that Services selects, which may be none, at the start and after each change.
func (c *Client) WatchServices(ctx context.Context, name string) iter.Seq2[[]Instance, error] {
	query := apiclient.Params("name", name)
	return func(yield func([]Instance, error) bool) {
		follow(ctx, c, yield, func(conn *apiclient.Conn) error {
			events := conn.Stream(ctx, http.MethodGet, "/v1/watch/services", query, nil, new(string))
			return apiclient.Relay(events, readInstances, yield)
		})
	}
}

func readInstances(e apiclient.Event) ([][]Instance, error) {
	if e.Name != "services" {
		return nil, nil
	}
	var p page[Instance]
	err := json.Unmarshal(e.Data, &p)
	return [][]Instance{p.Items}, err
}
