package api

// This file holds the routes of gauges and their aggregates.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

const maxGaugeBody = 1 << 10

func (s *Server) registerAggregates(api huma.API) {
	const path = "/v1/aggregates/{name}"
	set := operation(api, http.MethodPut, path, "aggregate-set", "Report this node's value of a gauge")
	set.MaxBodyBytes = maxGaugeBody
	route(api, set, s.setGauge)
	route(api, operation(api, http.MethodDelete, path, "aggregate-delete", "Withdraw this node's value of a gauge"), s.deleteGauge)
	route(api, operation(api, http.MethodGet, path, "aggregate", "Get the aggregate of a gauge over the live members"), s.aggregate)
	route(api, operation(api, http.MethodGet, "/v1/aggregates", "aggregates", "List the aggregates of all gauges"), s.aggregates)
	registerStream(api, operation(api, http.MethodGet, "/v1/watch/aggregates/{name}", "aggregate-watch",
		"Stream the aggregate of a gauge, at most twice per second"), map[string]any{eventAggregate: Aggregate{}}, s.watchAggregate)
}

func (s *Server) aggregator(topic string) (*live.Aggregator, error) {
	a, err := s.node.Aggregator(topic)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return a, nil
}

type setGaugeInput struct {
	TopicParam
	Name     string `path:"name"`
	Estimate bool   `query:"estimate" doc:"average the values by push-sum instead of replicating them"`
	TTL      string `query:"ttl" maxLength:"16" doc:"time to live, at least 1s, such as 90m; default: no expiry"`
	Body     gaugeReport
}

func (s *Server) setGauge(ctx context.Context, in *setGaugeInput) (*output[GaugeChange], error) {
	a, err := s.aggregator(in.Topic)
	if err != nil {
		return nil, err
	}
	o := live.Options{Estimate: in.Estimate}
	if in.TTL != "" {
		if o.TTL, err = input.Duration(in.TTL); err != nil || o.TTL < time.Second {
			return nil, invalid("query.ttl", in.TTL, "is not a duration of at least 1s, such as 90m")
		}
	}
	delay, err := a.Set(ctx, in.Name, in.Body.Value, o)
	if err != nil {
		return nil, s.failGauge(err, in.Name)
	}
	return &output[GaugeChange]{GaugeChange{in.Name, delay.Seconds()}}, nil
}

type deleteGaugeInput struct {
	TopicParam
	Name string `path:"name"`
}

func (s *Server) deleteGauge(ctx context.Context, in *deleteGaugeInput) (*output[GaugeChange], error) {
	a, err := s.aggregator(in.Topic)
	if err != nil {
		return nil, err
	}
	delay, err := a.Delete(ctx, in.Name)
	if err != nil {
		return nil, s.failGauge(err, in.Name)
	}
	return &output[GaugeChange]{GaugeChange{in.Name, delay.Seconds()}}, nil
}

type aggregateInput struct {
	TopicParam
	Name     string   `path:"name"`
	Tag      []string `query:"tag,explode" maxItems:"64" doc:"only members with this tag, as NAME or NAME=VALUE; repeat the parameter to require several tags"`
	By       string   `query:"by" maxLength:"32" doc:"also group the members by the value of this tag"`
	Estimate bool     `query:"estimate" doc:"return the estimate even if some members report the name as an exact gauge"`
	Samples  bool     `query:"samples" doc:"also return each member's value"`
}

func (in *aggregateInput) filter() (live.Filter, error) {
	f := live.Filter{Tags: map[string]string{}, By: in.By, Estimate: in.Estimate}
	for _, tag := range in.Tag {
		name, value, ok := strings.Cut(tag, "=")
		if !ok && name != "" {
			f.HasTags = append(f.HasTags, name)
			continue
		}
		if old, seen := f.Tags[name]; name == "" || seen && old != value {
			return f, invalid("query.tag", tag, "is not NAME[=VALUE], or gives a tag a second value")
		}
		f.Tags[name] = value
	}
	return f, nil
}

// foldGauge validates a request and computes its first result.
func (s *Server) foldGauge(ctx context.Context, in *aggregateInput) (a *live.Aggregator, f live.Filter, r live.Result, err error) {
	if a, err = s.aggregator(in.Topic); err != nil {
		return nil, f, r, err
	}
	if f, err = in.filter(); err != nil {
		return nil, f, r, err
	}
	if r, err = a.Fold(ctx, in.Name, f); err != nil {
		return nil, f, r, s.failGauge(err, in.Name)
	}
	return a, f, r, nil
}

func (s *Server) aggregate(ctx context.Context, in *aggregateInput) (*output[Aggregate], error) {
	_, _, r, err := s.foldGauge(ctx, in)
	if err != nil {
		return nil, err
	}
	if r.Reporters == 0 {
		return nil, problem(node.CodeNotFound, fmt.Sprintf("no live member reports the gauge %q", in.Name), "p2pnode agg ls")
	}
	return &output[Aggregate]{aggregateOf(r, in.Samples)}, nil
}

func (s *Server) aggregates(ctx context.Context, in *TopicParam) (*output[Page[Aggregate]], error) {
	a, err := s.aggregator(in.Topic)
	if err != nil {
		return nil, err
	}
	all, err := a.List(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[Page[Aggregate]]{Page[Aggregate]{Items: list(all, func(r live.Result) Aggregate { return aggregateOf(r, false) })}}, nil
}

func (s *Server) watchAggregate(ctx context.Context, in *aggregateInput) (func(huma.Context), error) {
	a, f, _, err := s.foldGauge(ctx, in)
	if err != nil {
		return nil, err
	}
	results := func(ctx context.Context) iter.Seq2[live.Result, error] {
		return func(yield func(live.Result, error) bool) {
			for r, err := range a.Watch(ctx, in.Name, f) {
				if err != nil {
					err = s.failGauge(err, in.Name)
				}
				if !yield(r, err) {
					return
				}
			}
		}
	}
	return func(hc huma.Context) {
		relay(s, hc, resumeWithState(hc, s.topicOrNil(in.Topic), results), func(out *sender, r live.Result) (bool, error) {
			return false, out.sendLatest(eventAggregate, aggregateOf(r, in.Samples))
		})
	}, nil
}

func aggregateOf(r live.Result, samples bool) Aggregate {
	out := Aggregate{
		Name: r.Name, Reporters: r.Reporters, IntervalSeconds: r.Interval.Seconds(), Estimated: r.Estimated,
		AggregateSummary: exactSummaryOf(r.Summary),
		Groups:           list(r.Groups, func(g aggregate.Group) AggregateGroup { return AggregateGroup{g.Tag, exactSummaryOf(g.Summary)} }),
	}
	if !r.EstimatedAt.IsZero() {
		out.Sum, out.Mean, out.Min, out.Max, out.EstimatedAt = &r.Sum, &r.Mean, &r.Min.Value, &r.Max.Value, new(stamp(r.EstimatedAt))
	}
	if samples {
		out.Samples = list(r.Samples, func(s aggregate.Sample) AggregateSample {
			return AggregateSample{text(replica.PeerOf(s.Owner)), s.Value}
		})
	}
	return out
}

// exactSummaryOf converts s. Without samples it has only a count.
func exactSummaryOf(s aggregate.Summary) AggregateSummary {
	if len(s.Samples) == 0 {
		return AggregateSummary{Count: s.Count}
	}
	return AggregateSummary{
		Count: s.Count, Sum: &s.Sum, Mean: &s.Mean, Min: &s.Min.Value, Max: &s.Max.Value,
		P50: new(s.Quantile(0.5)), P90: new(s.Quantile(0.9)), P99: new(s.Quantile(0.99)),
		MinOwner: text(replica.PeerOf(s.Min.Owner)), MaxOwner: text(replica.PeerOf(s.Max.Owner)),
	}
}

func (s *Server) failGauge(err error, name string) *Error {
	switch {
	case errors.Is(err, aggregate.ErrInvalid):
		return problem(node.CodeValidation, strings.TrimPrefix(err.Error(), aggregate.ErrInvalid.Error()+": "), "")
	case errors.Is(err, aggregate.ErrTooMany):
		return problem(node.CodeQuotaExceeded, err.Error(), "delete gauges that are no longer needed: p2pnode agg del NAME")
	case errors.Is(err, live.ErrNotAllowed):
		return problem(node.CodeNotAllowed, err.Error(), "ask the authority: p2pnode access ls")
	case errors.Is(err, live.ErrNoEstimates):
		return problem(node.CodeNotAllowed, "estimated gauges are disabled in an untrusted network, where anybody could falsify them",
			"report an exact gauge, or set network.authorities")
	case errors.Is(err, replica.ErrNotFound):
		return problem(node.CodeNotFound, fmt.Sprintf("this node does not report the gauge %q", name), "delete a gauge on the node that set it")
	}
	return s.fail(err, "")
}
