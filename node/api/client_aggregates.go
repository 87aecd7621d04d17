package api

// This file holds the types and the client methods of aggregates.

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// eventAggregate is the name of the events of GET /v1/watch/aggregates/{name}.
const eventAggregate = "aggregate"

// gaugeReport is the body of PUT /v1/aggregates/{name}.
type gaugeReport struct {
	Value float64 `json:"value" doc:"between -1e100 and 1e100"`
}

// GaugeChange is the result of setting or deleting a gauge.
type GaugeChange struct {
	Name         string  `json:"name"`
	DelaySeconds float64 `json:"delay_seconds" doc:"time until the node publishes its gauges; 0 if nothing is left to publish"`
}

// AggregateSummary summarizes the values of a set of members.
type AggregateSummary struct {
	Count    int      `json:"count"`
	Sum      *float64 `json:"sum" doc:"null, like the other statistics, if count is 0 or the first estimate is not ready"`
	Mean     *float64 `json:"mean"`
	Min      *float64 `json:"min"`
	Max      *float64 `json:"max"`
	P50      *float64 `json:"p50" doc:"the median; quantiles are null for an estimate"`
	P90      *float64 `json:"p90"`
	P99      *float64 `json:"p99"`
	MinOwner string   `json:"min_owner,omitempty" doc:"a member that reports the minimum; absent for an estimate"`
	MaxOwner string   `json:"max_owner,omitempty" doc:"a member that reports the maximum; absent for an estimate"`
}

// AggregateGroup summarizes the members that have the same value of a tag.
type AggregateGroup struct {
	Tag string `json:"tag" doc:"the value of the tag; empty for members without it"`
	AggregateSummary
}

// AggregateSample is the value that one member contributes.
type AggregateSample struct {
	Owner string  `json:"owner"`
	Value float64 `json:"value"`
}

// Aggregate is the aggregate of one gauge over the live members.
type Aggregate struct {
	Name string `json:"name"`
	AggregateSummary
	Reporters       int               `json:"reporters" doc:"live members that report the name, including those that the request does not select"`
	IntervalSeconds float64           `json:"interval_seconds" doc:"how long a member may defer a change; for an estimate, the length of an epoch"`
	Estimated       bool              `json:"estimated"`
	EstimatedAt     *Time             `json:"estimated_at,omitempty" doc:"when the epoch of the estimate ended"`
	Groups          []AggregateGroup  `json:"groups,omitempty" doc:"with the parameter by; sorted by tag"`
	Samples         []AggregateSample `json:"samples,omitempty" doc:"with the parameter samples; in the order in which they are added"`
}

// GaugeOptions are the options of SetGauge. The zero value reports an exact gauge without expiry.
type GaugeOptions struct {
	Estimate bool          // average the values by push-sum instead of replicating them
	TTL      time.Duration // at least 1 s, or 0 for no expiry
}

// AggregateOptions select what is aggregated. The zero value selects all live members.
type AggregateOptions struct {
	Tags     map[string]string // only members that have all of these tags
	HasTags  []string          // likewise, with any value
	By       string            // also group the members by this tag
	Estimate bool              // return the estimate even if some members report the name as an exact gauge
	Samples  bool              // also return each member's value
}

func aggregatePath(name string) string { return "/v1/aggregates/" + url.PathEscape(name) }

func (c *Client) aggregateParams(o AggregateOptions) url.Values {
	query := c.params("by", o.By)
	for _, name := range o.HasTags {
		query.Add("tag", name)
	}
	for _, name := range slices.Sorted(maps.Keys(o.Tags)) {
		query.Add("tag", name+"="+o.Tags[name])
	}
	if o.Estimate {
		query.Set("estimate", "true")
	}
	if o.Samples {
		query.Set("samples", "true")
	}
	return query
}

// SetGauge makes the node report a value under name.
func (c *Client) SetGauge(ctx context.Context, name string, value float64, o GaugeOptions) (GaugeChange, error) {
	body, err := json.Marshal(gaugeReport{value})
	if err != nil {
		return GaugeChange{}, fmt.Errorf("encode gauge: %w", err)
	}
	query := c.params("ttl", durationParam(o.TTL))
	if o.Estimate {
		query.Set("estimate", "true")
	}
	req, err := c.request(ctx, http.MethodPut, aggregatePath(name), query, body)
	if err != nil {
		return GaugeChange{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	return do[GaugeChange](c, req)
}

// DeleteGauge withdraws the node's gauge. If the node does not report it, the error is an *Error with the code not-found.
func (c *Client) DeleteGauge(ctx context.Context, name string) (GaugeChange, error) {
	return call[GaugeChange](ctx, c, http.MethodDelete, aggregatePath(name), c.params())
}

// Aggregate returns the aggregate of a gauge. If no live member reports it, the error is an *Error with the code not-found.
func (c *Client) Aggregate(ctx context.Context, name string, o AggregateOptions) (Aggregate, error) {
	return get[Aggregate](ctx, c, aggregatePath(name), c.aggregateParams(o))
}

// Aggregates returns the aggregates of all gauges, sorted by name.
func (c *Client) Aggregates(ctx context.Context) ([]Aggregate, error) {
	page, err := get[Page[Aggregate]](ctx, c, "/v1/aggregates", c.params())
	return page.Items, err
}

// WatchAggregate yields the aggregate of a gauge and then its changes, at most twice per second, until ctx ends or the caller stops. The
// count is 0 while no live member reports the gauge. An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchAggregate(ctx context.Context, name string, o AggregateOptions) iter.Seq2[Aggregate, error] {
	return watchNamed[Aggregate](ctx, c, "/v1/watch/aggregates/"+url.PathEscape(name), c.aggregateParams(o), eventAggregate)
}
