package kvfile

// This file recognises the values on which the dialects of .env disagree. No warning quotes a value.

import (
	"regexp"
	"strings"
)

const (
	doubtExpansion     = "$ and ` are stored as text, but other programs expand them; write the result, or use single quotes"
	doubtBackticks     = "the backticks are read as quotes, but a shell would run a command; write its result, or use single quotes"
	doubtBackslash     = "a backslash is stored as text, but other programs remove it; remove it, or use single quotes"
	doubtLastBackslash = "the backslash at the end is stored as text, but a shell would continue the line; use quotes"
	doubtAssignments   = "this is stored as one value, but a shell sees several assignments; use quotes, or a line for each"
	doubtClosingQuote  = `\' ends the value, but other programs read it as a quote; use double quotes`
	doubtEscapes       = `\n, \r, \t and \\ in double quotes are read as escapes; for a Windows path, use single quotes`
)

var (
	expansion   = regexp.MustCompile("\\$[\\w{($']|`")
	shellEscape = regexp.MustCompile(`\\[ '"#]`)

	// The others apply to the text between double quotes.
	escapePair    = regexp.MustCompile(`(?s)\\.`)
	controlEscape = regexp.MustCompile(`\\[nrt]`)
	escapedWord   = regexp.MustCompile(`\\[nrt]\p{Ll}`) // as in logs\temp
	drivePath     = regexp.MustCompile(`\b[A-Za-z]:\\`)
	textBackslash = regexp.MustCompile("\\\\[^nrt\"'$`\n]")
)

// doubtDoubleQuoted warns about the text between double quotes.
func (r *envReader) doubtDoubleQuoted(text string) {
	r.doubtIf(expansion.MatchString(escapePair.ReplaceAllString(text, " ")), doubtExpansion)
	single := strings.ReplaceAll(text, `\\`, " ") // leaves the backslashes that are not doubled
	r.doubtIf(strings.Contains(single, `\'`), doubtBackslash)
	r.doubtIf(escapesByAccident(single, single != text), doubtEscapes)
}

// escapesByAccident reports whether text has escapes that its author may have meant as backslashes.
func escapesByAccident(text string, hadDoubled bool) bool {
	switch {
	case textBackslash.MatchString(text): // the author does not escape backslashes
		return hadDoubled || controlEscape.MatchString(text)
	case drivePath.MatchString(text):
		return controlEscape.MatchString(text)
	case strings.HasPrefix(text, "-----BEGIN "): // a key or certificate on one line
		return false
	}
	return escapedWord.MatchString(text)
}
