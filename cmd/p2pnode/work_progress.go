package main

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

const (
	progressPause = time.Second // between two lines of progress that are not redrawn
	minMapWidth   = 16          // below which figures are left out to make room for the map
	mapLegend     = "█ done  ▒ partly done  > in progress  · open  * result  ! failed"
)

// progress shows a running job: on a terminal as one line that is redrawn, and otherwise as one line per second.
type progress struct {
	app   *app
	last  time.Time
	drawn bool
}

func (p *progress) show(j api.Job, now time.Time) error {
	a := p.app
	redraw := a.terminal() && !a.json
	if a.quiet || !redraw && now.Sub(p.last) < progressPause {
		return nil
	}
	p.last = now
	if a.json {
		return a.writeJSON(progressLine{
			Type: "progress", Job: j.ID, Done: j.Done, Total: j.Total, Leased: j.Leased,
			Rate: networkRate(j.JobSummary), ETA: j.ETASeconds, Workers: activeWorkers{j.Workers},
		})
	}
	if !redraw {
		width, _ := terminalSize(a.err)
		a.note("%s", jobProgress(j, width-1))
		return nil
	}
	width, _ := terminalSize(a.out)
	fmt.Fprintf(a.out, "\r\x1b[K%s", jobProgress(j, width-1)) // some terminals wrap after the last column
	p.drawn = true
	return nil
}

// clear erases the redrawn line.
func (p *progress) clear() {
	if p.drawn {
		fmt.Fprint(p.app.out, "\r\x1b[K")
	}
}

// jobProgress returns the map, percentage, rate, ETA and workers of a job in at most width columns. Each figure has a fixed width, so that
// the map keeps its size. The last figures are left out of a narrow line.
func jobProgress(j api.Job, width int) string {
	eta := none
	if j.ETASeconds != nil {
		eta = span(seconds(*j.ETASeconds))
	}
	figures := []string{
		fmt.Sprintf("%6s", share(uint64(j.Done), uint64(j.Total))),
		fmt.Sprintf("%11s", rate(networkRate(j.JobSummary))),
		fmt.Sprintf("ETA %-6s", eta),
		fmt.Sprintf("%-10s", count(j.Workers, "worker")),
	}
	for ; len(figures) > 0; figures = figures[:len(figures)-1] {
		text := strings.Join(figures, "  ")
		if room := width - utf8.RuneCountInString(text) - len("[] "); room >= minMapWidth || room > 0 && len(figures) == 1 {
			return strings.TrimRight("["+rangeMap(j, room)+"] "+text, " ")
		}
	}
	return rangeMap(j, width)
}

// rangeMap draws the range of a running job in width columns. If the node reports no map, it draws a progress bar.
func rangeMap(j api.Job, width int) string {
	if width <= 0 {
		return ""
	}
	parts := j.Map
	if parts == "" {
		done := min(int(float64(j.Done)/float64(max(j.Total, 1))*float64(width)), width)
		parts = strings.Repeat(string(nonce.MapDone), done) + strings.Repeat(string(nonce.MapOpen), width-done)
	}
	var b strings.Builder
	for i := range width {
		start := i * len(parts) / width
		b.WriteRune(mapSymbol(parts[start:max((i+1)*len(parts)/width, start+1)]))
	}
	return b.String()
}

// mapSymbol returns the symbol for adjacent parts of a job's map.
func mapSymbol(parts string) rune {
	for _, mark := range []rune{nonce.MapFound, nonce.MapFailed, nonce.MapLeased} {
		if strings.ContainsRune(parts, mark) {
			return mark
		}
	}
	switch len(parts) {
	case strings.Count(parts, string(nonce.MapDone)):
		return '█'
	case strings.Count(parts, string(nonce.MapOpen)):
		return '·'
	}
	return '▒'
}
