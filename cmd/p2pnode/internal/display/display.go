// Package display prepares text for a terminal.
package display

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Plain makes text from elsewhere safe to show on one line. It writes invalid UTF-8 and unprintable characters, such as those of
// a terminal's escape sequences, as \x1b and the like.
func Plain(s string) string {
	if rest := s[PrintableASCII(s):]; utf8.ValidString(rest) && !strings.ContainsFunc(rest, Unprintable) {
		return s
	}
	return Escape(strings.ReplaceAll(s, `\`, `\\`), Unprintable)
}

// PlainLines is Plain for text that may keep its tabs and its LF or CRLF line ends.
func PlainLines(s string) string {
	lines := strings.Split(s, "\r\n")
	for i, line := range lines {
		lines[i] = Escape(line, func(r rune) bool { return r != '\n' && r != '\t' && Unprintable(r) })
	}
	return strings.Join(lines, "\r\n")
}

// Escape writes invalid UTF-8 and the selected characters of s as Go escape sequences.
func Escape(s string, selected func(rune) bool) string {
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

// Unprintable reports whether r can control a terminal or reorder the text around it. Joiners and no-break spaces are ordinary text.
func Unprintable(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

// PrintableASCII returns the length of the longest prefix of s that is printable ASCII. Such text needs no look at Unicode's tables.
func PrintableASCII(s string) int {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return i
		}
	}
	return len(s)
}
