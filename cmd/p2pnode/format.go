package main

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/p2pnode/p2pnode/node/input"
)

// none stands in a table for what is not known or not there.
const none = "-"

// status colours a member's status or a job's state; the word says the same.
func (a *app) status(s string) string {
	if !a.colors() {
		return s
	}
	switch word, _, _ := strings.Cut(s, " "); word {
	case "alive", "done", "up", "ok", "healthy":
		return text.FgGreen.Sprint(s)
	case "suspect", "running", "silent", "warn", "pending", "maintenance":
		return text.FgYellow.Sprint(s)
	case "dead", "failed", "killed", "FAIL", "failing":
		return text.FgRed.Sprint(s)
	default:
		return text.Faint.Sprint(s)
	}
}

// shortID is a peer id as tables show it: its first 4 and last 4 characters.
func shortID(id string) string {
	if len(id) <= 12 {
		return plain(id)
	}
	return plain(id[:4] + "…" + id[len(id)-4:])
}

// shortHash is a hash as tables show it.
func shortHash(h string) string { return shortID(h) }

// plain makes text from elsewhere safe to show on one line. It writes invalid UTF-8 and unprintable characters, such as those of
// a terminal's escape sequences, as \x1b and the like.
func plain(s string) string {
	if rest := s[printableASCII(s):]; utf8.ValidString(rest) && !strings.ContainsFunc(rest, unprintable) {
		return s
	}
	return escape(strings.ReplaceAll(s, `\`, `\\`), unprintable)
}

// printableASCII returns the length of the longest prefix of s that is printable ASCII. Such text needs no look at Unicode's tables.
func printableASCII(s string) int {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return i
		}
	}
	return len(s)
}

// plainLines is plain for text that may keep its tabs and its LF or CRLF line ends.
func plainLines(s string) string {
	lines := strings.Split(s, "\r\n")
	for i, line := range lines {
		lines[i] = escape(line, func(r rune) bool { return r != '\n' && r != '\t' && unprintable(r) })
	}
	return strings.Join(lines, "\r\n")
}

// escape writes invalid UTF-8 and the selected characters of s as Go escape sequences.
func escape(s string, selected func(rune) bool) string {
	var b strings.Builder
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		if selected(r) || r == utf8.RuneError && n == 1 {
			b.WriteString(strings.Trim(strconv.QuoteToASCII(s[:n]), `"`))
		} else {
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}

// escapeJSON writes the unprintable characters in the strings of compact JSON as \u202e and the like.
func escapeJSON(text []byte) (out []byte) {
	for _, r := range string(text) {
		if r != '\n' && unprintable(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

// shellWord is s as a shell takes it for one word.
func shellWord(s string) string {
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:=@%+,", r)
	}
	if s != "" && !strings.ContainsFunc(s, special) {
		return s
	}
	return plain("'" + strings.ReplaceAll(s, "'", `'\''`) + "'")
}

// unprintable reports whether r can control a terminal or reorder the text around it. Joiners and no-break spaces are ordinary text.
func unprintable(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

// cell is plain text of at most width runes; none for the empty string.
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

// size is a number of bytes for people.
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

// span is a length of time for people, in its largest unit or two: 180ms, 9.5s, 3h12m, 5d.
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

// offset is a difference of clocks in seconds for people, with its sign; none for nil.
func offset(s *float64) string {
	if s == nil {
		return none
	}
	d := seconds(*s).Round(time.Millisecond) // no -0s
	if d < 0 {
		return span(d)
	}
	return "+" + span(d)
}

// age is the time from t to now for people; none for the zero time. A clock that is ahead makes it "now".
func age(t, now time.Time) string {
	if t.IsZero() {
		return none
	}
	if d := now.Sub(t); d > 0 {
		return span(d)
	}
	return "now"
}

// group writes n in groups of three digits.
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

// rate is a number of nonces a second for people.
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

// share is done of total in percent. It says 100 only when nothing is left, and 0 only when nothing is done.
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

// parseDuration reads a duration above zero with its unit.
func parseDuration(s string) (time.Duration, error) {
	d, err := input.Duration(s)
	if err != nil {
		return 0, err
	}
	if d <= 0 {
		return 0, errors.New("must be above zero")
	}
	return d, nil
}
