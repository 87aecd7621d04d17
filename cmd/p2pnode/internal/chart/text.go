// This file draws a chart for a terminal.

package chart

import (
	"bytes"
	"fmt"
	"math"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

// The smallest area in which Text draws a chart.
const (
	minWidth  = 30
	minHeight = 11
)

// Each series has a character of its own, so that colour is never the only signal.
const markers = "*o+#"

var textColors = [len(markers)]text.Color{text.FgBlue, text.FgYellow, text.FgGreen, text.FgMagenta}

// Text draws the chart in at most width columns and height lines. It returns "" if that area is too small.
func (c *Chart) Text(width, height int, colors bool) string {
	if width < minWidth || height < minHeight {
		return ""
	}
	marker := func(series int) string {
		series %= len(markers)
		if colors {
			return textColors[series].Sprint(markers[series : series+1])
		}
		return markers[series : series+1]
	}
	legend := c.legend(width, marker)
	rows := height - 4 - len(legend) // the title, the axis, its ticks and its label take the others
	x, y := c.scales(width/12, min(5, rows-1))
	rowsPerTick := max(1, (rows-1)/(len(y.ticks)-1))
	rows = rowsPerTick*(len(y.ticks)-1) + 1
	margin := 0
	for _, tick := range y.ticks {
		margin = max(margin, len(y.label(tick)))
	}
	columns := width - margin - 2
	grid := c.plot(x, y, columns, rows, marker)

	lines := []string{text.Trim(c.Title, width)}
	for row := rows - 1; row >= 0; row-- {
		label := ""
		if row%rowsPerTick == 0 {
			label = y.label(y.ticks[row/rowsPerTick])
		}
		lines = append(lines, strings.TrimRight(fmt.Sprintf("%*s |%s", margin, label, strings.Join(grid[row], "")), " "))
	}
	axis, ticks := xAxis(x, columns)
	indent := strings.Repeat(" ", margin+2)
	lines = append(lines, indent+axis, indent+ticks, fmt.Sprintf("%*s", width, text.Trim(x.Label, width)))
	return strings.Join(append(lines, legend...), "\n") + "\n"
}

// plot returns the cells of the plot area, with the bottom row first.
func (c *Chart) plot(x, y scale, columns, rows int, marker func(int) string) [][]string {
	grid := make([][]string, rows)
	for row := range grid {
		grid[row] = strings.Split(strings.Repeat(" ", columns), "")
	}
	for i, s := range c.Series {
		for j, to := range s.Points {
			from := s.Points[max(0, j-1)]
			x0, y0 := x.position(from.X)*float64(columns-1), y.position(from.Y)*float64(rows-1)
			dx, dy := x.position(to.X)*float64(columns-1)-x0, y.position(to.Y)*float64(rows-1)-y0
			steps := math.Ceil(max(math.Abs(dx), math.Abs(dy), 1))
			for step := range int(steps) + 1 {
				part := float64(step) / steps
				grid[int(math.Round(y0+dy*part))][int(math.Round(x0+dx*part))] = marker(i)
			}
		}
	}
	return grid
}

// xAxis returns the line of the axis and the line of its labels. It leaves out labels that would overlap.
func xAxis(x scale, columns int) (axis, labels string) {
	line := bytes.Repeat([]byte("-"), columns)
	for _, tick := range x.ticks {
		column, label := int(math.Round(x.position(tick)*float64(columns-1))), x.label(tick)
		line[column] = '+'
		if start := max(0, min(column-len(label)/2, columns-len(label))); labels == "" || start > len(labels) {
			labels += strings.Repeat(" ", start-len(labels)) + label
		}
	}
	return string(line), labels
}

// legend returns the names of the series with their markers, in lines of at most width columns.
func (c *Chart) legend(width int, marker func(int) string) (lines []string) {
	used := width
	for i, s := range c.Series {
		entry := "  " + marker(i) + " " + s.Name
		if used += 4 + len(s.Name); used > width {
			lines, used = append(lines, ""), 4+len(s.Name)
		}
		lines[len(lines)-1] += entry
	}
	return lines
}
