// This file answers queries for aggregates.

package live

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
)

// watchInterval is how often Watch computes its result again.
const watchInterval = 500 * time.Millisecond

// Filter selects what Fold aggregates. The zero value selects all live members.
type Filter struct {
	// Tags selects the members that have all of these tags with these values.
	Tags map[string]string
	// HasTags selects the members that have all of these tags, with any value.
	HasTags []string
	// By also groups the members by the value of this tag.
	By string
	// Estimate selects the estimate. Without it, Fold returns the estimate only if no live member reports the name as an exact gauge.
	Estimate bool
}

// Result is the aggregate of one gauge.
type Result struct {
	Name string
	// Summary covers the selected members. That of an estimate has no samples, quantiles or owners, and its Sum is Mean times Count.
	aggregate.Summary
	Groups []aggregate.Group // with Filter.By
	// Reporters is the number of live members that report the name, exact or estimated, whether the filter selects them or not.
	Reporters int
	// Interval is how long a member may defer an exact change. For an estimate it is the length of an epoch, and for the built-in gauge 0.
	Interval time.Duration

	Estimated bool
	// EstimatedAt is when the epoch of an estimate ended. It is zero while there is no estimate yet; the Summary then has only a Count.
	EstimatedAt time.Time
}

// Fold returns the aggregate of a gauge from this node's state, without any traffic. The Count is 0 if no selected member reports it.
// The built-in gauge aggregate.Members counts the live members.
//
// Errors: *gossipstate.NameError, and aggregate.ErrInvalid if the filter applies tags to an estimate.
func (a *Aggregator) Fold(ctx context.Context, name string, f Filter) (Result, error) {
	if err := gossipstate.CheckName("gauge", name); err != nil {
		return Result{}, err
	}
	if err := a.await(ctx); err != nil {
		return Result{}, err
	}
	v, err := a.view(ctx)
	if err != nil {
		return Result{}, err
	}
	var exact, estimated int
	for _, m := range v.members {
		if g, ok := m.Gauge(name); g.Estimated {
			estimated++
		} else if ok {
			exact++
		}
	}
	var r Result
	switch {
	case !f.Estimate && (exact > 0 || estimated == 0):
		r = exactResult(v.members, name, f, estimate.Interval(v.reporters()))
	case len(f.Tags)+len(f.HasTags) > 0 || f.By != "":
		return Result{}, fmt.Errorf("%w: the estimate of %q covers all its reporters and cannot be filtered or grouped by tag", aggregate.ErrInvalid, name)
	default:
		r = a.estimatedResult(name, estimated)
	}
	r.Reporters = exact + estimated
	return r, nil
}

func exactResult(members []aggregate.Member, name string, f Filter, interval time.Duration) Result {
	for _, tag := range f.HasTags {
		members = slices.DeleteFunc(slices.Clone(members), func(m aggregate.Member) bool { _, ok := m.Tags[tag]; return !ok })
	}
	r := Result{Name: name, Summary: aggregate.Fold(members, name, f.Tags)}
	if name != aggregate.Members {
		r.Interval = interval
	}
	if f.By != "" {
		r.Groups = aggregate.FoldBy(members, name, f.Tags, f.By)
	}
	return r
}

func (a *Aggregator) estimatedResult(name string, count int) Result {
	r := Result{Name: name, Estimated: true, Interval: estimate.EpochRounds * estimate.RoundInterval,
		Count: count}
	a.mu.Lock()
	defer a.mu.Unlock()
	if e, ok := a.sum.Estimate(name); ok && (count == 1 || count > 1 && !e.Alone) {
		r.Mean, r.Sum, r.Min.Value, r.Max.Value, r.EstimatedAt = e.Mean, e.Mean*float64(count), e.Min, e.Max, e.At
	}
	return r
}

// List returns the aggregates of all gauges that live members report, and of the built-in one, sorted by name. A name that is reported
// both ways has two results, the exact one first.
func (a *Aggregator) List(ctx context.Context) ([]Result, error) {
	if err := a.await(ctx); err != nil {
		return nil, err
	}
	v, err := a.view(ctx)
	if err != nil {
		return nil, err
	}
	byName := map[string][]aggregate.Member{aggregate.Members: v.members} // keeps the work linear when all members use different names
	for _, m := range v.members {
		for _, g := range m.Gauges {
			byName[g.Name] = append(byName[g.Name], m)
		}
	}
	var results []Result
	estimated, interval := v.names(true), estimate.Interval(v.reporters())
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		for _, r := range []Result{exactResult(byName[name], name, Filter{}, interval), a.estimatedResult(name, estimated[name])} {
			if r.Reporters = len(byName[name]); r.Count > 0 {
				results = append(results, r)
			}
		}
	}
	return results, nil
}

// Watch yields the result of Fold, and then each different result, at most twice a second. The sequence ends when the caller stops
// iterating, or with an error of Fold.
func (a *Aggregator) Watch(ctx context.Context, name string, f Filter) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		var last Result
		for {
			r, err := a.Fold(ctx, name, f)
			if err != nil {
				yield(Result{}, cmp.Or(ctx.Err(), err))
				return
			}
			if !reflect.DeepEqual(r, last) && !yield(deep.Copy(r), nil) {
				return
			}
			last = r
			select {
			case <-time.After(watchInterval):
			case <-ctx.Done():
			}
		}
	}
}
