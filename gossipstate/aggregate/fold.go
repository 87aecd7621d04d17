// This file computes exact aggregates.

package aggregate

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Member is a live member with the gauges that count for it.
type Member struct {
	ID     gossipstate.ID
	Tags   map[string]string
	Gauges []Gauge
}

// Gauge returns the member's gauge of that name, including the built-in one.
func (m Member) Gauge(name string) (Gauge, bool) {
	if name == Members {
		return Gauge{Name: Members, Value: 1}, true
	}
	i := slices.IndexFunc(m.Gauges, func(g Gauge) bool { return g.Name == name })
	if i < 0 {
		return Gauge{}, false
	}
	return m.Gauges[i], true
}

// matches reports whether the member has all of the tags, with these values.
func (m Member) matches(tags map[string]string) bool {
	for name, want := range tags {
		if value, ok := m.Tags[name]; !ok || value != want {
			return false
		}
	}
	return true
}

// Sample is the value that one member contributes.
type Sample struct {
	Owner gossipstate.ID
	Value float64
}

// Summary is the aggregate of one gauge over a set of members. With a Count of 0, all other fields are zero.
type Summary struct {
	Count     int
	Sum, Mean float64
	Min, Max  Sample   // among equal values, that of the lowest owner
	Samples   []Sample // sorted by owner

	sorted []float64
}

// Group is the Summary of the members that have the same value of a tag.
type Group struct {
	Tag string // the tag's value; "" for members without the tag
	Summary
}

// Fold summarizes the exact gauge name over the members that have all of the tags. It adds the values in the order of their owners, so
// the result is the same, bit for bit, for every order of members.
func Fold(members []Member, name string, tags map[string]string) Summary {
	var s Summary
	for _, m := range members {
		if g, ok := m.Gauge(name); ok && !g.Estimated && m.matches(tags) {
			s.Samples = append(s.Samples, Sample{m.ID, g.Value})
		}
	}
	if s.Count = len(s.Samples); s.Count == 0 {
		return s
	}
	slices.SortFunc(s.Samples, func(a, b Sample) int { return bytes.Compare(a.Owner[:], b.Owner[:]) })
	s.Min, s.Max = s.Samples[0], s.Samples[0]
	for _, sample := range s.Samples {
		s.Sum += sample.Value
		if sample.Value < s.Min.Value {
			s.Min = sample
		}
		if sample.Value > s.Max.Value {
			s.Max = sample
		}
		s.sorted = append(s.sorted, sample.Value)
	}
	slices.Sort(s.sorted)
	s.Mean = clamp(s.Sum/float64(s.Count), s.Min.Value, s.Max.Value)
	return s
}

// FoldBy is like Fold for each value of the tag by. The groups are sorted by that value, and none is empty.
func FoldBy(members []Member, name string, tags map[string]string, by string) []Group {
	byTag := map[string][]Member{}
	for _, m := range members {
		byTag[m.Tags[by]] = append(byTag[m.Tags[by]], m)
	}
	var groups []Group
	for _, tag := range slices.Sorted(maps.Keys(byTag)) {
		if s := Fold(byTag[tag], name, tags); s.Count > 0 {
			groups = append(groups, Group{tag, s})
		}
	}
	return groups
}

// Quantile returns the q-quantile of the samples, for q from 0 to 1; 0.5 gives the median. It interpolates linearly between the two
// nearest samples, as Prometheus and NumPy do. It returns NaN if there are no samples or q is out of range.
func (s Summary) Quantile(q float64) float64 {
	if len(s.sorted) == 0 || !(q >= 0 && q <= 1) {
		return math.NaN()
	}
	// The conversions prevent fused multiply-adds, which would round differently on some processors.
	rank := float64(q * float64(len(s.sorted)-1))
	low, high := s.sorted[int(rank)], s.sorted[int(math.Ceil(rank))]
	return clamp(low+float64((rank-math.Floor(rank))*(high-low)), low, high)
}

// clamp keeps a rounded result between the values that it was computed from.
func clamp(v, low, high float64) float64 { return min(max(v, low), high) }
