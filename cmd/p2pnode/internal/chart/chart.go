// Package chart draws line charts as terminal text and as SVG. Equal charts give equal output.
package chart

import (
	"math"
	"strconv"
)

// Chart is a set of lines over common axes.
type Chart struct {
	Title    string
	Subtitle string // SVG only
	X, Y     Axis
	Series   []Series // at most four can be told apart
	Marks    bool     // the SVG marks each point
}

// Axis describes one dimension. A linear axis starts at 0, and values must not be negative.
type Axis struct {
	Label string
	Unit  string // follows each tick's number
	Log   bool   // values must then be positive
}

// Series is one line. Its points are in ascending order of X.
type Series struct {
	Name   string
	Points []Point
}

// Point is a point of a Series.
type Point struct{ X, Y float64 }

// scale maps the values of an axis to positions from 0 to 1.
type scale struct {
	Axis
	ticks []float64 // ascending; the first and the last are the ends of the axis
}

// scales returns scales that cover all points, with about as many intervals between ticks as given.
func (c *Chart) scales(xIntervals, yIntervals int) (x, y scale) {
	var xs, ys []float64
	for _, s := range c.Series {
		for _, p := range s.Points {
			xs, ys = append(xs, p.X), append(ys, p.Y)
		}
	}
	return newScale(c.X, xs, xIntervals), newScale(c.Y, ys, yIntervals)
}

func newScale(axis Axis, values []float64, intervals int) scale {
	const slack = 1e-9 // keeps a rounding error from adding a tick
	low, high := math.Inf(1), 0.0
	for _, v := range values {
		low, high = min(low, v), max(high, v)
	}
	if high == 0 {
		low, high = 1, 1
	}
	s := scale{Axis: axis}
	if axis.Log {
		for e := int(math.Floor(math.Log10(low) + slack)); len(s.ticks) < 2 || math.Pow10(e-1) < high*(1-slack); e++ {
			s.ticks = append(s.ticks, math.Pow10(e))
		}
		return s
	}
	rough := high / float64(intervals)
	unit := math.Pow10(int(math.Floor(math.Log10(rough))))
	step := 10 * unit
	for _, factor := range []float64{5, 2, 1} {
		if factor*unit >= rough*(1-slack) {
			step = factor * unit
		}
	}
	for i := range int(math.Ceil(high/step-slack)) + 1 {
		s.ticks = append(s.ticks, float64(i)*step)
	}
	return s
}

func (s scale) position(v float64) float64 {
	low, high := s.ticks[0], s.ticks[len(s.ticks)-1]
	if s.Log {
		return math.Log(v/low) / math.Log(high/low)
	}
	return v / high
}

func (s scale) label(tick float64) string { return strconv.FormatFloat(tick, 'f', -1, 32) + s.Unit }
