package api

// This file holds the types and the client methods of services.

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"strconv"
)

// eventServices is the name of the events of GET /v1/watch/services.
const eventServices = "services"

// ServiceInstance is one instance of a service. Its texts come from its node, so escape them for a terminal or a page.
type ServiceInstance struct {
	Name       string            `json:"name"`
	ID         string            `json:"id" doc:"unique among the instances of its node"`
	Node       string            `json:"node" doc:"peer id"`
	NodeName   string            `json:"node_name"`
	Address    string            `json:"address" doc:"the registered IP address or host name, or else the node's IP address; empty if none is known"`
	Port       int               `json:"port"`
	Tags       []string          `json:"tags"`
	Meta       map[string]string `json:"meta,omitempty"`
	Healthy    bool              `json:"healthy"`
	Status     string            `json:"status" enum:"healthy,pending,failing,maintenance,dead,left" doc:"dead and left describe the node"`
	Check      string            `json:"check,omitempty" doc:"http, tcp, command, ttl or several"`
	Output     string            `json:"output,omitempty" doc:"why the check began to fail"`
	Reason     string            `json:"reason,omitempty" doc:"for the maintenance"`
	Configured bool              `json:"configured" doc:"it comes from its node's configuration"`
	Restarting bool              `json:"restarting,omitempty" doc:"its node is restarting, so the status is the last known"`
	Stale      bool              `json:"stale,omitempty" doc:"this node is cut off from its node, so the status is the last known"`
}

// ServiceInstances is the part of the catalog that a request selects.
type ServiceInstances struct {
	Items   []ServiceInstance `json:"items" doc:"sorted by name, node and id"`
	Total   int               `json:"total" doc:"selected instances, including those beyond the limit"`
	Healthy int               `json:"healthy" doc:"how many of them are healthy"`
}

// ServiceRegistration is the body of PUT /v1/node/services/{id}.
type ServiceRegistration struct {
	Name      string            `json:"name,omitempty" doc:"default: the id"`
	Port      int               `json:"port" required:"false" doc:"default: 0, for none"`
	Address   string            `json:"address,omitempty" doc:"an IP address or host name; default: the node's address"`
	DualStack bool              `json:"dual_stack,omitempty" doc:"list it under the node's IPv4 and IPv6 addresses"`
	Tags      []string          `json:"tags,omitempty"`
	Meta      map[string]string `json:"meta,omitempty"`
	CheckHTTP string            `json:"check_http,omitempty" doc:"a URL that must answer with a status from 200 to 299; its credentials and query are private"`
	CheckTCP  string            `json:"check_tcp,omitempty" doc:"a HOST:PORT that must accept a connection"`
	Interval  string            `json:"interval,omitempty" doc:"time between two checks; default 10s"`
	Timeout   string            `json:"timeout,omitempty" doc:"how long one check may take; default 5s"`
	Rise      int               `json:"rise,omitempty" doc:"passes in a row that end a failure; default 1"`
	Fall      int               `json:"fall,omitempty" doc:"failures in a row that make the instance fail; default 2"`
	CheckTTL  string            `json:"check_ttl,omitempty" doc:"time within which the application must renew the check"`

	CheckHeaders    map[string]string `json:"check_headers,omitempty" doc:"for check_http; they are private"`
	CheckServerName string            `json:"check_server_name,omitempty" doc:"the name in the server's certificate"`
	CheckCAFile     string            `json:"check_ca_file,omitempty" doc:"absolute path of a PEM file on the node"`
	CheckSkipVerify bool              `json:"check_skip_verify,omitempty" doc:"accept any certificate"`
}

// ServiceRenewal is an application's report to a TTL check. The zero value means healthy.
type ServiceRenewal struct {
	Failure string `json:"failure,omitempty" doc:"why the instance is failing; all members see its first 256 bytes"`
}

// ServiceMaintenance is the position of a maintenance switch.
type ServiceMaintenance struct {
	Enabled bool   `json:"enabled"`
	Reason  string `json:"reason,omitempty" doc:"at most 256 bytes"`
}

// ServiceFilter selects instances. The zero value selects all.
type ServiceFilter struct {
	Name    string
	Tags    []string // only instances with all of these, in any letter case
	Healthy bool     // only healthy ones
	Limit   int      // at most this many; 0 for all
}

func (f ServiceFilter) params() url.Values {
	return url.Values{"tag": f.Tags, "healthy": {strconv.FormatBool(f.Healthy)}, "limit": {strconv.Itoa(f.Limit)}}
}

// Services returns the selected instances. The error is an *Error with the code not-found if no node offers f.Name, and with not-ready
// if the node has not synced yet.
func (c *Client) Services(ctx context.Context, f ServiceFilter) (ServiceInstances, error) {
	path := "/v1/services"
	if f.Name != "" {
		path += "/" + url.PathEscape(f.Name)
	}
	return get[ServiceInstances](ctx, c, path, f.params())
}

// WatchServices yields the selected instances, which may be none, and all of them again after each change, at most ten times a second.
// An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchServices(ctx context.Context, f ServiceFilter) iter.Seq2[ServiceInstances, error] {
	query := f.params()
	query.Set("name", f.Name)
	return watchNamed[ServiceInstances](ctx, c, "/v1/watch/services", query, eventServices)
}

func ownServicePath(id string) string { return "/v1/node/services/" + url.PathEscape(id) }

// RegisterService makes the node offer an instance, or replaces the one with that ID.
func (c *Client) RegisterService(ctx context.Context, id string, r ServiceRegistration) (ServiceInstance, error) {
	return putJSON[ServiceInstance](ctx, c, ownServicePath(id), r)
}

// RenewService reports to the TTL check of an instance of the node.
func (c *Client) RenewService(ctx context.Context, id string, r ServiceRenewal) (ServiceInstance, error) {
	return putJSON[ServiceInstance](ctx, c, ownServicePath(id)+"/check", r)
}

// StopRestarting is like Stop, but the node's instances keep their status for up to a minute, until it is back.
func (c *Client) StopRestarting(ctx context.Context) error {
	_, err := call[json.RawMessage](ctx, c, http.MethodPost, "/v1/stop", url.Values{"restarting": {"true"}})
	return err
}

// DeregisterService removes an instance of the node and returns it. If there is none, the error is an *Error with the code not-found.
func (c *Client) DeregisterService(ctx context.Context, id string) (ServiceInstance, error) {
	return call[ServiceInstance](ctx, c, http.MethodDelete, ownServicePath(id), nil)
}

// SetMaintenance sets the maintenance switch of one instance of the node, or for the ID "" that of the whole node.
func (c *Client) SetMaintenance(ctx context.Context, id string, m ServiceMaintenance) (ServiceMaintenance, error) {
	path := "/v1/node"
	if id != "" {
		path = ownServicePath(id)
	}
	return putJSON[ServiceMaintenance](ctx, c, path+"/maintenance", m)
}

func putJSON[T any](ctx context.Context, c *Client, path string, v any) (none T, _ error) {
	return callJSON[T](ctx, c, http.MethodPut, path, nil, v)
}
