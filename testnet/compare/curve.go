package main

// This file measures the load curve, and draws it.

import (
	"bytes"
	"errors"
	"fmt"
	"image/color"
	"os"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// curveRates are the changes per second at which the curve is measured.
var curveRates = []int{1, 15, 100, 150, 400, 1600, 6400}

// curvePanels are the figures of the curve that are drawn.
var curvePanels = []crowdColumn{
	{"median", figure{name: "median delay", unit: "ms", digits: 1}},
	{"p99", figure{name: "p99 delay", unit: "ms"}},
	{"jump", figure{name: "p99 after the jump", unit: "ms"}},
	{"bytes", figure{name: "sent per change and node", unit: "B"}},
	{"cores", figure{name: "CPU", unit: "cores", digits: 2}},
	{"detection", figure{name: "detection", unit: "s", digits: 1}},
}

func curveName(rate int) string { return fmt.Sprint("curve-", rate) }

func curveMeasures() (all []measure) {
	for _, rate := range curveRates {
		what := fmt.Sprintf("a jump from no load to %d changes a second; after 9 s, one more member goes silent", rate)
		columns := append(slices.Clone(curvePanels), crowdColumn{"suspicions", figure{name: "false suspicions"}},
			crowdColumn{"frozen", figure{name: "p99 after the freeze", unit: "ms"}},
			crowdColumn{"subscriber-median", figure{name: "subscriber's median", unit: "ms"}},
			crowdColumn{"subscriber-p99", figure{name: "subscriber's p99", unit: "ms"}},
			crowdColumn{"subscriber-missing", figure{name: "subscriber's losses"}})
		all = append(all, crowdMeasure(curveName(rate), 32, what, columns, "-measure", "point", "-rate", strconv.Itoa(rate)))
	}
	return all
}

// drawCurve writes the curve's points among tables to an SVG file.
func drawCurve(path string, tables []table) error {
	const columns = 3
	var panels []*plot.Plot
	for i := range curvePanels {
		p, err := curvePanel(i, tables)
		if err != nil {
			return err
		}
		panels = append(panels, p)
	}
	grid := slices.Collect(slices.Chunk(panels, columns))
	svg := vgsvg.New(27*vg.Centimeter, 16*vg.Centimeter)
	page := draw.New(svg)
	page.SetColor(color.White)
	page.Fill(page.Rectangle.Path())
	tiles := plot.Align(grid, draw.Tiles{Rows: len(grid), Cols: columns, PadX: 12, PadY: 12, PadTop: 6, PadRight: 6, PadBottom: 6, PadLeft: 6}, page)
	for i, p := range panels {
		p.Draw(tiles[i/columns][i%columns])
	}
	var out bytes.Buffer
	_, err := svg.WriteTo(&out)
	return errors.Join(err, os.WriteFile(path, out.Bytes(), 0o644))
}

// curvePanel plots one of curvePanels over the rate, with a line for each contender.
func curvePanel(panel int, tables []table) (*plot.Plot, error) {
	p, f := plot.New(), curvePanels[panel]
	p.Title.Text, p.X.Label.Text = f.name+", "+f.unit, "changes a second"
	var ticks plot.ConstantTicks
	for _, rate := range []int{1, 10, 100, 1000, 6400} {
		ticks = append(ticks, plot.Tick{Value: float64(rate), Label: strconv.Itoa(rate)})
	}
	p.X.Scale, p.X.Tick.Marker, p.X.Min, p.X.Max = plot.LogScale{}, ticks, ticks[0].Value, ticks[len(ticks)-1].Value
	p.Y.Min, p.Y.Max = 0, 1
	if f.unit == "ms" || f.unit == "B" {
		p.Y.Scale, p.Y.Tick.Marker, p.Y.Min, p.Y.Max = plot.LogScale{}, plot.LogTicks{Prec: -1}, 10, 100
	}
	p.Legend.Top, p.Legend.Left = true, true
	for i, c := range crowdContenders() {
		points := curvePoints(panel, c.name, tables)
		if len(points) == 0 {
			continue
		}
		line, marks, err := plotter.NewLinePoints(points)
		if err != nil {
			return nil, err
		}
		line.Color, marks.Color, marks.Shape = plotutil.DarkColors[i], plotutil.DarkColors[i], plotutil.Shape(i)
		if p.Add(line, marks); panel == 0 {
			p.Legend.Add(c.name, line, marks)
		}
	}
	return p, nil
}

// curvePoints returns the values that were measured of one figure and contender.
func curvePoints(panel int, contender string, tables []table) (points plotter.XYs) {
	for _, t := range tables {
		at := slices.IndexFunc(curveRates, func(rate int) bool { return t.measure == curveName(rate) })
		for _, r := range t.rows {
			if at >= 0 && r.contender == contender && panel < len(r.figures) && r.figures[panel].value > 0 {
				points = append(points, plotter.XY{X: float64(curveRates[at]), Y: r.figures[panel].value})
			}
		}
	}
	return points
}
