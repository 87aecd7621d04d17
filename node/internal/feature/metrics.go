// This file collects metrics.

package feature

import (
	"maps"
	"slices"
)

// MetricKind distinguishes counters from gauges.
type MetricKind uint8

// Values of Metric.Kind.
const Counter, Gauge MetricKind = 0, 1

// Metric is one sample of a metric. Names follow the Prometheus conventions: the prefix p2pnode_, base units, and _total for
// counters.
type Metric struct {
	Name   string
	Help   string
	Kind   MetricKind
	Labels map[string]string // bounded in number; never a key or a job
	Value  float64
}

// Metrics collects samples. Names and help texts must be literals in the calls, because docs/reference/metrics.md is generated from the source.
type Metrics []Metric

// Counts holds the values of a counter by label value.
type Counts map[string]uint64

// Bit returns 1 for true and 0 for false.
func Bit(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// Gauge adds a gauge, with one label unless that is "".
func (m *Metrics) Gauge(name, help string, v float64, label, value string) {
	m.add(Gauge, name, help, v, label, value)
}

// Counter adds a counter, with one label unless that is "".
func (m *Metrics) Counter(name, help string, v uint64, label, value string) {
	m.add(Counter, name, help, float64(v), label, value)
}

// Counters adds one counter per label value, all with the same name.
func (m *Metrics) Counters(name, help, label string, all Counts) {
	for _, value := range slices.Sorted(maps.Keys(all)) {
		m.Counter(name, help, all[value], label, value)
	}
}

func (m *Metrics) add(kind MetricKind, name, help string, v float64, label, value string) {
	metric := Metric{Name: name, Help: help, Kind: kind, Value: v}
	if label != "" {
		metric.Labels = map[string]string{label: value}
	}
	*m = append(*m, metric)
}

// AddCounters adds the counters among others to those with the same name and labels.
func (m *Metrics) AddCounters(others Metrics) {
	for _, c := range others {
		if c.Kind != Counter {
			continue
		}
		if i := slices.IndexFunc(*m, func(own Metric) bool { return own.Name == c.Name && maps.Equal(own.Labels, c.Labels) }); i >= 0 {
			(*m)[i].Value += c.Value
		} else {
			*m = append(*m, c)
		}
	}
}
