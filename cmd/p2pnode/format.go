package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
)

// none is the table cell for an unknown or absent value.
const none = "-"

// status colours a member's status or a job's state. The colour only repeats what the word says.
func (a *app) status(s string) string {
	if !a.colors() {
		return s
	}
	switch word, _, _ := strings.Cut(s, " "); word {
	case "alive", "done", "up", "ok", "healthy":
		return text.FgGreen.Sprint(s)
	case "suspect", "running", "silent", "warn", "pending", "maintenance":
		return text.FgYellow.Sprint(s)
	case "dead", "absent", "failed", "killed", "FAIL", "failing":
		return text.FgRed.Sprint(s)
	default:
		return text.Faint.Sprint(s)
	}
}

// shortID abbreviates a peer ID to its first and last 4 characters.
func shortID(id string) string {
	if len(id) <= 12 {
		return plain(id)
	}
	return plain(id[:4] + "…" + id[len(id)-4:])
}

// shortHash abbreviates a hash for a table.
func shortHash(h string) string { return shortID(h) }

// escapeJSON writes the unprintable characters in the strings of compact JSON as \u202e and the like.
func escapeJSON(text []byte) (out []byte) {
	for _, r := range string(text) {
		if r != '\n' && display.Unprintable(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

// shellWord quotes s, if necessary, so that a shell reads it as one word.
func shellWord(s string) string {
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:=@%+,", r)
	}
	if s != "" && !strings.ContainsFunc(s, special) {
		return s
	}
	return plain("'" + strings.ReplaceAll(s, "'", `'\''`) + "'")
}

// cell escapes s and truncates it to width runes. It returns the placeholder none if s is empty.
func cell(s string, width int) string {
	if s == "" {
		return none
	}
	s = plain(s)
	runes, cut := 0, 0
	for i := range s {
		if runes++; runes > width {
			return s[:cut] + "…"
		}
		cut = i
	}
	return s
}

// size formats a number of bytes with a binary unit.
func size(n int) string {
	if n < 1024 {
		return strconv.Itoa(n) + " B"
	}
	f, units := float64(n)/1024, []string{"KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && f >= 1023.95 {
		f, units = f/1024, units[1:]
	}
	return strings.Replace(fmt.Sprintf("%.1f %s", f, units[0]), ".0 ", " ", 1)
}

// span formats a duration in its largest one or two units: 180ms, 9.5s, 3h12m, 5d.
func span(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + span(-d)
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < 10*time.Second:
		return strconv.FormatFloat(math.Floor(d.Seconds()*10)/10, 'f', -1, 64) + "s"
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", d/time.Hour, d%time.Hour/time.Minute)
	default:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	}
}

// offset formats a clock offset, given in seconds, with its sign. It returns the placeholder none if s is nil.
func offset(s *float64) string {
	if s == nil {
		return none
	}
	d := seconds(*s).Round(time.Millisecond) // rounding avoids "-0s"
	if d < 0 {
		return span(d)
	}
	return "+" + span(d)
}

// age formats the time from t to now. It returns the placeholder none for the zero time, and "now" if t is in the
// future.
func age(t, now time.Time) string {
	if t.IsZero() {
		return none
	}
	if d := now.Sub(t); d > 0 {
		return span(d)
	}
	return "now"
}

// group formats n in groups of three digits.
func group(n uint64) string {
	digits := strconv.FormatUint(n, 10)
	var b strings.Builder
	for i, d := range digits {
		if i > 0 && (len(digits)-i)%3 == 0 {
			b.WriteByte(' ')
		}
		b.WriteRune(d)
	}
	return b.String()
}

// rate formats a number of nonces per second.
func rate(perSecond float64) string {
	switch {
	case perSecond >= 1e9:
		return fmt.Sprintf("%.2f Gn/s", perSecond/1e9)
	case perSecond >= 1e6:
		return fmt.Sprintf("%.2f Mn/s", perSecond/1e6)
	case perSecond >= 1e3:
		return fmt.Sprintf("%.1f kn/s", perSecond/1e3)
	case perSecond > 0:
		return fmt.Sprintf("%.0f n/s", perSecond)
	default:
		return none
	}
}

// share formats done as a percentage of total. It shows 100 only if everything is done, and 0 only if nothing is.
func share(done, total uint64) string {
	if total == 0 {
		return none
	}
	percent := 100 * float64(done) / float64(total)
	switch {
	case done < total && percent > 99.9:
		percent = 99.9
	case done > 0 && percent < 0.1:
		percent = 0.1
	}
	return fmt.Sprintf("%.1f %%", percent)
}

// plain is short for display.Plain, which nearly all output needs.
func plain(s string) string { return display.Plain(s) }
