package main

// This file holds the subcommands of agg that show aggregates.

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) aggGetCommand() *cobra.Command {
	var o api.AggregateOptions
	var watch bool
	c := &cobra.Command{
		Use:   "get NAME",
		Short: "Show the count, sum, mean, minimum, maximum and quantiles of a gauge",
		Long: `Show the aggregate of a gauge over the members that are alive or suspect. The node computes it from its own state and sends
nothing. The built-in gauge "members" is 1 for every member. An estimated gauge has no quantiles and cannot be filtered or grouped.`,
		Example: `  p2pnode agg get load
  p2pnode agg get load --tag role=db --samples
  p2pnode agg get members --by zone
  p2pnode agg get load --watch --json`,
		Args: gaugeArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if watch {
				return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error { return a.watchAggregate(ctx, node, args[0], o) })
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				agg, err := node.Aggregate(ctx, args[0], o)
				if err != nil {
					return err
				}
				if a.json {
					return a.writeJSON(agg)
				}
				return a.showAggregate(ctx, agg, o.By, &names{node: node})
			})
		},
	}
	o.Tags = addTagFlag(c, &o.HasTags, "include only members with this tag")
	c.Flags().Var((*nonEmpty)(&o.By), "by", "group the members by the value of this `TAG`")
	c.Flags().BoolVar(&o.Samples, "samples", false, "also list each member's value")
	c.Flags().BoolVar(&o.Estimate, "estimate", false, "show the estimate even if some members report the name as an exact gauge")
	c.Flags().BoolVar(&watch, "watch", false, "print the aggregate again whenever it changes, until interrupted")
	return a.reconnectFlag(c)
}

func (a *app) aggLsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ls",
		Short: "List the gauges of all live members with their aggregates",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				all, err := node.Aggregates(ctx)
				if err != nil {
					return err
				}
				if a.json {
					return a.writeJSON(struct {
						Schema     string          `json:"schema"`
						Aggregates []api.Aggregate `json:"aggregates"`
					}{"p2pnode.aggregates/v1", orEmpty(all)})
				}
				return a.showAggregates(all)
			})
		},
	}
}

func (a *app) showAggregates(all []api.Aggregate) error {
	if a.quiet {
		for i, agg := range all {
			if i == 0 || agg.Name != all[i-1].Name {
				a.printf("%s\n", plain(agg.Name))
			}
		}
		return nil
	}
	t := a.table(append([]string{"NAME", "KIND"}, aggregateHeadings...)...)
	for _, agg := range all {
		kind := "exact"
		if agg.Estimated {
			kind = "estimated"
		}
		t.row(append([]any{plain(agg.Name), kind}, aggregateCells(agg.AggregateSummary)...)...)
	}
	return t.write()
}

var aggregateHeadings = []string{"COUNT", "SUM", "MEAN", "MIN", "P50", "P90", "P99", "MAX"}

// aggregateCells returns the cells under aggregateHeadings.
func aggregateCells(s api.AggregateSummary) []any {
	cells := []any{strconv.Itoa(s.Count)}
	for _, v := range []*float64{s.Sum, s.Mean, s.Min, s.P50, s.P90, s.P99, s.Max} {
		cells = append(cells, statistic(v))
	}
	return cells
}

// statistic formats a value with six significant digits, or with all its integer digits up to 1e15.
func statistic(v *float64) string {
	switch {
	case v == nil:
		return none
	case math.Abs(*v) >= 1e5 && math.Abs(*v) < 1e15:
		return strconv.FormatFloat(*v, 'f', 0, 64)
	}
	return strconv.FormatFloat(*v, 'g', 6, 64)
}

func (a *app) showAggregate(ctx context.Context, agg api.Aggregate, by string, who *names) error {
	t := a.table(append([]string{strings.ToUpper(plain(firstOf(by, "name")))}, aggregateHeadings...)...)
	for _, g := range agg.Groups {
		t.row(append([]any{cell(g.Tag, 32)}, aggregateCells(g.AggregateSummary)...)...)
	}
	label := plain(agg.Name)
	if by != "" {
		label = "(all)"
	}
	t.row(append([]any{label}, aggregateCells(agg.AggregateSummary)...)...)
	if err := t.write(); err != nil {
		return err
	}
	if len(agg.Samples) > 0 {
		t = a.table("MEMBER", "VALUE")
		for _, s := range agg.Samples {
			t.row(who.of(ctx, s.Owner), statistic(&s.Value))
		}
		a.printf("\n")
		if err := t.write(); err != nil {
			return err
		}
	}
	if remarks := aggregateRemarks(ctx, agg, who); len(remarks) > 0 {
		a.note("%s", strings.Join(remarks, "; "))
	}
	return nil
}

// aggregateRemarks returns notes on which members an aggregate covers and how old it can be.
func aggregateRemarks(ctx context.Context, agg api.Aggregate, who *names) (remarks []string) {
	if agg.Count < agg.Reporters {
		remarks = append(remarks, fmt.Sprintf("covers %d of %s", agg.Count, count(agg.Reporters, "reporter")))
	}
	if agg.MinOwner != agg.MaxOwner {
		remarks = append(remarks, fmt.Sprintf("min on %s, max on %s", who.of(ctx, agg.MinOwner), who.of(ctx, agg.MaxOwner)))
	}
	interval := seconds(agg.IntervalSeconds)
	switch {
	case agg.Count == 0 || interval == 0:
	case agg.EstimatedAt != nil:
		remarks = append(remarks, fmt.Sprintf("estimated at %s, renewed every %s", agg.EstimatedAt.Local().Format(time.TimeOnly), span(interval)))
	case agg.Estimated:
		remarks = append(remarks, "no estimate yet: the first one takes up to "+span(2*interval))
	default:
		remarks = append(remarks, "members publish changes within "+span(interval))
	}
	return remarks
}

func (a *app) watchAggregate(ctx context.Context, node *api.Client, name string, o api.AggregateOptions) error {
	who := &names{node: node}
	for agg, err := range node.WatchAggregate(ctx, name, o) {
		switch {
		case err != nil:
		case a.json:
			err = a.writeJSON(agg)
		default:
			a.showAggregateLines(ctx, agg, o.By, who)
		}
		if err != nil {
			return err
		}
	}
	return ended(ctx)
}

// showAggregateLines prints one update of a watch: a line for all members, and one for each group and sample.
func (a *app) showAggregateLines(ctx context.Context, agg api.Aggregate, by string, who *names) {
	now := time.Now().Format(time.TimeOnly)
	line := func(label string, s api.AggregateSummary) {
		for i, value := range aggregateCells(s) {
			if value != none {
				label += fmt.Sprintf("  %s %s", strings.ToLower(aggregateHeadings[i]), value)
			}
		}
		a.printf("%s  %s\n", now, label)
	}
	line(plain(agg.Name), agg.AggregateSummary)
	for _, g := range agg.Groups {
		line("  "+plain(by)+"="+cell(g.Tag, 32), g.AggregateSummary)
	}
	for _, s := range agg.Samples {
		a.printf("%s    %s  %s\n", now, who.of(ctx, s.Owner), statistic(&s.Value))
	}
}
