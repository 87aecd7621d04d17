// This file turns the flags of the sim commands into experiments.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxSweep is the most values that a sweep takes.
const maxSweep = 100

// simFlags are the flags that sim run and sim sweep share.
type simFlags struct {
	base    experiment.Config // holds the first value of each input
	inputs  []*simInput
	models  []string
	outputs []string
}

// simInput is a flag for a field of experiment.Config that a sweep can vary.
type simInput struct {
	name, usage, kind string
	unit              string // of number
	base              *experiment.Config
	values            []string

	parse  func(c *experiment.Config, text string) error
	format func(c *experiment.Config) string
	number func(c *experiment.Config) float64 // for a chart's axis
}

// simInputs returns a new flag for each input.
func simInputs() []*simInput {
	type config = experiment.Config
	return []*simInput{
		countInput(func(c *config) *int { return &c.Nodes }).named("nodes", "number of nodes, 2 to 1000000; at most 10000 for p2pnode"),
		countInput(func(c *config) *int { return &c.Fanout }).named("fanout", "peers that a node gossips to, 1 to 32; at least 2 for p2pnode"),
		durationInput(func(c *config) *time.Duration { return &c.Interval }).named("interval", "length of a round, 1ms to 1h"),
		durationInput(func(c *config) *time.Duration { return &c.Latency }).named("latency", "one-way delay between two nodes in the model p2pnode, 1ms to 500ms"),
		shareInput(func(c *config) *float64 { return &c.Loss }).named("loss", "messages that are lost, such as 5% or 0.05; at most 90%"),
		shareInput(func(c *config) *float64 { return &c.Failed }).named("failed", "nodes that crash just before the update; at most 90%"),
	}
}

func (in *simInput) named(name, usage string) *simInput {
	in.name, in.usage = name, usage
	return in
}

func (f *simFlags) add(set *pflag.FlagSet) {
	f.base, f.inputs = experiment.DefaultConfig(experiment.Push), simInputs()
	set.SortFlags = false
	set.StringSliceVar(&f.models, "model", []string{"push", "pull", "push-pull"}, "models to compare: push, pull, push-pull, p2pnode or all")
	for _, in := range f.inputs {
		in.base = &f.base
		set.Var(in, in.name, in.usage)
	}
	set.IntVar(&f.base.Seeds, "seeds", 0, "number of runs, each with its own seed, 1 to 1000 (default 50; 3 for p2pnode)")
	set.Uint32Var(&f.base.Seed, "seed", f.base.Seed, "seed of the first run")
	set.StringArrayVarP(&f.outputs, "output", "o", nil, "also write the data to FILE.csv or the chart to FILE.svg; can be repeated")
}

func newInput[T any](kind, unit string, field func(*experiment.Config) *T, parse func(string) (T, error), format func(T) string, number func(T) float64) *simInput {
	return &simInput{
		kind: kind, unit: unit,
		parse: func(c *experiment.Config, text string) (err error) {
			*field(c), err = parse(text)
			return err
		},
		format: func(c *experiment.Config) string { return format(*field(c)) },
		number: func(c *experiment.Config) float64 { return number(*field(c)) },
	}
}

func countInput(field func(*experiment.Config) *int) *simInput {
	return newInput("int", "", field, input.Int[int], strconv.Itoa, func(n int) float64 { return float64(n) })
}

func durationInput(field func(*experiment.Config) *time.Duration) *simInput {
	return newInput("duration", "s", field, config.ParseDuration, time.Duration.String, time.Duration.Seconds)
}

func shareInput(field func(*experiment.Config) *float64) *simInput {
	format := func(share float64) string { return strconv.FormatFloat(100*share, 'f', -1, 32) + "%" }
	return newInput("share", "%", field, parseShare, format, func(share float64) float64 { return 100 * share })
}

// parseShare reads a fraction or a percentage.
func parseShare(text string) (float64, error) {
	digits, percent := strings.CutSuffix(strings.TrimSpace(text), "%")
	share, err := input.Float(digits)
	switch {
	case err != nil:
		return 0, errors.New("must be a percentage such as 5% or a fraction such as 0.05")
	case percent:
		return share / 100, nil
	case share >= 1 && share <= 90:
		return 0, fmt.Errorf("a fraction must be below 1; for a percentage, write %s%%", text)
	}
	return share, nil
}

func (in *simInput) Type() string   { return in.kind }
func (in *simInput) String() string { return in.format(in.base) }

// Set takes one value or a list. Spaces separate values unless they are part of one, as in "5 ms" or "10 000".
func (in *simInput) Set(text string) error {
	in.values = nil
	for part := range strings.SplitSeq(strings.ReplaceAll(strings.TrimSpace(text), "\n", ","), ",") {
		if in.parse(new(experiment.Config), part) == nil {
			in.values = append(in.values, part)
		} else {
			in.values = append(in.values, input.List(part)...)
		}
	}
	if len(in.values) > maxSweep {
		return fmt.Errorf("must have at most %d values", maxSweep)
	}
	for _, value := range slices.Backward(in.values) {
		if err := in.parse(in.base, value); err != nil {
			return err
		}
	}
	return nil
}

// lists returns the inputs that have several values.
func (f *simFlags) lists() []*simInput {
	return slices.DeleteFunc(slices.Clone(f.inputs), func(in *simInput) bool { return len(in.values) < 2 })
}

// configs returns the validated experiments: every model for each value of the input that varies, in ascending order.
func (f *simFlags) configs(seedsGiven bool) ([]experiment.Config, error) {
	var models []experiment.Model
	for _, name := range f.models {
		name = input.Word(name)
		named := []experiment.Model{experiment.Model(name)}
		if name == "all" {
			named = experiment.Models()
		}
		models = append(models, slices.DeleteFunc(named, func(m experiment.Model) bool { return slices.Contains(models, m) })...)
	}
	if len(models) == 0 {
		return nil, usageError("--model must not be empty")
	}
	var configs []experiment.Config
	for _, cfg := range f.variants() {
		for _, cfg.Model = range models {
			if !seedsGiven {
				cfg.Seeds = experiment.DefaultConfig(cfg.Model).Seeds
			}
			if err := cfg.Validate(); err != nil {
				return nil, usageError("--%v", err)
			}
			configs = append(configs, cfg)
		}
	}
	return configs, nil
}

// variants returns a Config for each distinct value of the input that varies, or only the base if none does.
func (f *simFlags) variants() []experiment.Config {
	lists := f.lists()
	if len(lists) == 0 {
		return []experiment.Config{f.base}
	}
	in, variants := lists[0], slices.Repeat([]experiment.Config{f.base}, len(lists[0].values))
	for i, value := range in.values {
		_ = in.parse(&variants[i], value) // Set has checked it
	}
	slices.SortFunc(variants, func(a, b experiment.Config) int { return cmp.Compare(in.number(&a), in.number(&b)) })
	return slices.Compact(variants)
}
