// This file presents the results of the sim commands as tables, charts and files.

package main

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/chart"
	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
	"github.com/p2pnode/p2pnode/node"
)

// simReport is what differs between the output of sim run and sim sweep. Each method gets at least one outcome.
type simReport interface {
	tables(a *app, done []simOutcome) (details, summary *rows) // details may be nil
	chart(done []simOutcome) chart.Chart
	records(done []simOutcome) [][]string // for CSV, with a header
}

func (a *app) showExperiments(report simReport, done []simOutcome) error {
	c := report.chart(done)
	details, summary := report.tables(a, done)
	if !a.quiet {
		a.printf("%s\n\n", c.Subtitle)
	}
	if details != nil {
		if err := details.write(); err != nil {
			return err
		}
		a.printf("\n")
	}
	// The chart and the summary come last, and share the screen if it is high enough.
	width, height := terminalSize(a.out)
	height = min(max(height-len(done)-4, 15), height-1, 26)
	if text := c.Text(min(width, 100), height, a.colors()); text != "" && !a.quiet {
		a.printf("%s\n", text)
	}
	if err := summary.write(); err != nil {
		return err
	}
	for _, o := range done {
		if o.Unfinished > 0 {
			why := "a run ends after 10,000 rounds"
			if o.Model == experiment.P2PNode {
				why = "a run ends after 30s, and nodes that lose all their links find no new peers in this model"
			}
			a.note("%s: %d of %s did not reach all live nodes: %s", o.Model, o.Unfinished, count(o.Seeds, "run"), why)
		}
	}
	return nil
}

// simSettings describes the inputs that apply to the outcomes, except the one that varies.
func simSettings(done []simOutcome, varies string) string {
	var parts []string
	protocol := func(o simOutcome) bool { return o.Model == experiment.P2PNode }
	applies := map[string]bool{
		"interval": slices.ContainsFunc(done, func(o simOutcome) bool { return !protocol(o) }),
		"latency":  slices.ContainsFunc(done, protocol),
	}
	for _, in := range simInputs() {
		if used, optional := applies[in.name]; in.name != varies && (used || !optional) {
			parts = append(parts, in.name+" "+in.format(&done[0].cfg))
		}
	}
	return fmt.Sprintf("%s, seed %d", strings.Join(parts, ", "), done[0].Seed)
}

var summaryHeadings = []string{"MODEL", "RUNS", "TO 50%", "TO 99%", "TO 100%", "SLOWEST", "ROUNDS", "MSGS/NODE"}

func summaryCells(o simOutcome) []any {
	cells := []any{o.Model, strconv.Itoa(o.Seeds)}
	for _, m := range []*experiment.Milestone{o.Half, o.Most, o.All} {
		if m == nil {
			cells = append(cells, none)
		} else {
			cells = append(cells, simTime(m.Seconds))
		}
	}
	slowest, rounds := none, none
	if o.All != nil {
		if slowest = simTime(o.All.MaxSeconds); o.All.Rounds > 0 {
			rounds = fmt.Sprintf("%.1f", o.All.Rounds)
		}
	}
	return append(cells, slowest, rounds, fmt.Sprintf("%.1f", o.Messages))
}

// simTime formats seconds with about three significant digits.
func simTime(s float64) string {
	switch {
	case s < 0.9995:
		return fmt.Sprintf("%.3gms", 1000*s)
	case s < 100:
		return fmt.Sprintf("%.3gs", s)
	}
	return span(seconds(s))
}

// spreadReport is the output of sim run.
type spreadReport struct{ interval time.Duration }

// maxSpreadRows bounds the table of shares over time, which then skips rounds.
const maxSpreadRows = 25

func (r spreadReport) tables(a *app, done []simOutcome) (*rows, *rows) {
	headings, summary := []string{"ROUND", "TIME"}, a.table(summaryHeadings...)
	for _, o := range done {
		headings = append(headings, strings.ToUpper(string(o.Model)))
		summary.row(summaryCells(o)...)
	}
	shares := a.table(headings...)
	rounds := int(math.Ceil(shownUntil(done)/r.interval.Seconds() - 1e-6))
	stride := max(1, (rounds+maxSpreadRows-1)/maxSpreadRows)
	for round := 0; round < rounds+stride; round += stride {
		at := (time.Duration(round) * r.interval).Seconds()
		cells := []any{strconv.Itoa(round), simTime(at)}
		for _, o := range done {
			next, _ := slices.BinarySearchFunc(o.Curve, at+1e-6, func(p experiment.CurvePoint, at float64) int { return cmp.Compare(p.Seconds, at) })
			const parts = 1 << 40 // enough that only a share of exactly 1 shows as 100 %
			cells = append(cells, fmt.Sprintf("%7s", share(uint64(o.Curve[next-1].Mean*parts), parts)))
		}
		shares.row(cells...)
	}
	return shares, summary
}

// shownUntil returns the time in seconds at which the chart and the table of shares end. They leave out a long wait for the last
// few nodes, which would squeeze the curves into a corner.
func shownUntil(done []simOutcome) float64 {
	var longest, most float64
	for _, o := range done {
		last := o.Curve[len(o.Curve)-1]
		i := slices.IndexFunc(o.Curve, func(p experiment.CurvePoint) bool { return p.Mean >= 0.99*last.Mean })
		longest, most = max(longest, last.Seconds), max(most, o.Curve[max(i, 1)].Seconds)
	}
	return min(longest, 2*most)
}

func (spreadReport) chart(done []simOutcome) chart.Chart {
	c := chart.Chart{
		Title: "Live nodes that have the update", Subtitle: simSettings(done, ""),
		X: chart.Axis{Label: "time since the update", Unit: "s"}, Y: chart.Axis{Label: "mean share of the live nodes", Unit: "%"},
	}
	end := shownUntil(done)
	for _, o := range done {
		s := chart.Series{Name: string(o.Model)}
		for _, p := range o.Curve {
			if p.Seconds <= end {
				s.Points = append(s.Points, chart.Point{X: p.Seconds, Y: 100 * p.Mean})
			}
		}
		c.Series = append(c.Series, s)
	}
	return c
}

func (spreadReport) records(done []simOutcome) [][]string {
	records := [][]string{{"model", "seconds", "mean", "min", "max"}}
	for _, o := range done {
		for _, p := range o.Curve {
			records = append(records, []string{string(o.Model), decimal(p.Seconds), decimal(p.Mean), decimal(p.Min), decimal(p.Max)})
		}
	}
	return records
}

// sweepReport is the output of sim sweep.
type sweepReport struct{ varies *simInput }

func (r sweepReport) tables(a *app, done []simOutcome) (*rows, *rows) {
	t := a.table(append([]string{strings.ToUpper(r.varies.name)}, summaryHeadings...)...)
	for _, o := range done {
		t.row(append([]any{r.varies.format(&o.cfg)}, summaryCells(o)...)...)
	}
	return nil, t
}

func (r sweepReport) chart(done []simOutcome) chart.Chart {
	const logFrom = 50 // ratio of the largest value to the smallest
	low, high := r.varies.number(&done[0].cfg), r.varies.number(&done[len(done)-1].cfg)
	c := chart.Chart{
		Title: "Time to reach all live nodes", Subtitle: simSettings(done, r.varies.name), Marks: true,
		X: chart.Axis{Label: r.varies.name, Unit: r.varies.unit, Log: low > 0 && high >= logFrom*low}, Y: chart.Axis{Label: "mean time", Unit: "s"},
	}
	for _, o := range done {
		i := slices.IndexFunc(c.Series, func(s chart.Series) bool { return s.Name == string(o.Model) })
		if i < 0 {
			i, c.Series = len(c.Series), append(c.Series, chart.Series{Name: string(o.Model)})
		}
		if o.All != nil {
			c.Series[i].Points = append(c.Series[i].Points, chart.Point{X: r.varies.number(&o.cfg), Y: o.All.Seconds})
		}
	}
	return c
}

func (sweepReport) records(done []simOutcome) [][]string {
	records := [][]string{{
		"model", "nodes", "fanout", "interval_seconds", "latency_seconds", "loss", "failed", "seeds", "seed",
		"seconds_to_50", "seconds_to_99", "seconds_to_100", "rounds_to_100", "messages_per_node", "unfinished",
	}}
	optional := func(v float64) string {
		if v == 0 {
			return ""
		}
		return decimal(v)
	}
	for _, o := range done {
		record := []string{
			string(o.Model), strconv.Itoa(o.Nodes), strconv.Itoa(o.Fanout), optional(o.IntervalSeconds), optional(o.LatencySeconds),
			decimal(o.Loss), decimal(o.Failed), strconv.Itoa(o.Seeds), fmt.Sprint(o.Seed),
		}
		for _, m := range []*experiment.Milestone{o.Half, o.Most, o.All} {
			if m == nil {
				record = append(record, "")
			} else {
				record = append(record, decimal(m.Seconds))
			}
		}
		rounds := cmp.Or(o.All, &experiment.Milestone{}).Rounds
		records = append(records, append(record, optional(rounds), decimal(o.Messages), strconv.Itoa(o.Unfinished)))
	}
	return records
}

// decimal formats v for CSV, without the noise of binary fractions.
func decimal(v float64) string { return strconv.FormatFloat(math.Round(v*1e9)/1e9, 'f', -1, 64) }

// checkSimOutput finds the usual mistakes in an output path before the simulation takes its time.
func checkSimOutput(path string) error {
	if ext := strings.ToLower(filepath.Ext(path)); ext != ".csv" && ext != ".svg" {
		return usageError("--output %q: the file name must end in .csv or .svg", path)
	}
	if info, err := os.Stat(filepath.Dir(path)); err != nil || !info.IsDir() {
		return usageError("--output %q: there is no directory %q", path, filepath.Dir(path))
	}
	return nil
}

func writeSimOutput(path string, report simReport, done []simOutcome) error {
	var data bytes.Buffer
	if strings.EqualFold(filepath.Ext(path), ".svg") {
		c := report.chart(done)
		data.WriteString(c.SVG())
	} else if err := csv.NewWriter(&data).WriteAll(report.records(done)); err != nil {
		return err
	}
	err := os.WriteFile(path, data.Bytes(), 0o666)
	if failed := (*fs.PathError)(nil); errors.As(err, &failed) && !errno.Is(err, syscall.ENOSPC) {
		return node.NewError(node.CodeBadUsage, err, fmt.Sprintf("--output %q: %v", path, failed.Err), "choose another file")
	}
	return err
}
