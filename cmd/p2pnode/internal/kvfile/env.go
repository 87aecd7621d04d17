package kvfile

// This file holds the .env format. The usual libraries for it expand $NAME and do not report line numbers.
// Shells, Docker and the dotenv libraries read some lines differently; such a line gets a warning.

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

var (
	envName       = regexp.MustCompile(`^[\pL\pM\pN_./~@-][\pL\pM\pN_./~@:+\[\]-]*$`)
	exportKeyword = regexp.MustCompile(`^export\s+([^\s=])`)
	needsNoQuotes = regexp.MustCompile(`^[\w./:@%+,=-]*$`)

	// furtherAssignment matches the start of what a shell takes for another assignment on the same line.
	furtherAssignment = regexp.MustCompile(`(?:^|[^\\])([ \t]+)[A-Za-z_]\w*=`)
	// nextAssignment is the same after a quoted value.
	nextAssignment = regexp.MustCompile(`^(?:[ \t]|\\\n)+[A-Za-z_]\w*=`)
)

// envReader reads assignments from the front of a text.
type envReader struct {
	rest     string
	exported bool     // the line begins with export, so it may have several assignments
	midLine  bool     // rest begins with such an assignment
	doubts   []string // warnings about the present assignment
}

func parseEnv(text []byte, c *collector) error {
	for r, line := (envReader{rest: string(text)}), 1; r.rest != ""; {
		before := r.rest
		name, value, err := r.assignment()
		if err != nil {
			return lineError(line, "%v", err)
		}
		for _, doubt := range r.doubts {
			c.warn(line, "%s: %s", name, doubt)
		}
		if name != "" {
			if err := c.add(Entry{Key: name, Value: []byte(value), Line: line}); err != nil {
				return err
			}
		}
		line += strings.Count(before[:len(before)-len(r.rest)], "\n")
	}
	return nil
}

// isBlank reports whether r is white space within a line. Concatenated files can have a byte order mark on any line.
func isBlank(r rune) bool { return r != '\n' && unicode.IsSpace(r) || r == '\ufeff' }

// endsLine reports whether the first line of text is empty or a comment.
func endsLine(text string) bool {
	text = strings.TrimLeftFunc(text, isBlank)
	return text == "" || text[0] == '#' || text[0] == '\n'
}

func (r *envReader) skipLine() { _, r.rest, _ = strings.Cut(r.rest, "\n") }

func (r *envReader) doubtIf(doubtful bool, doubt string) {
	if doubtful {
		r.doubts = append(r.doubts, doubt)
	}
}

// assignment reads one assignment, which may span lines. name is "" for a line that assigns nothing.
func (r *envReader) assignment() (name, value string, err error) {
	if r.doubts = nil; endsLine(r.rest) {
		r.skipLine()
		return "", "", nil
	}
	left, right, found := strings.Cut(r.rest, "=")
	if left = strings.ReplaceAll(left, " \\\n", " "); !found || strings.Contains(left, "\n") {
		return "", "", errors.New("expected NAME=VALUE, or a comment that begins with #")
	}
	left = strings.TrimFunc(left, isBlank)
	if name = exportKeyword.ReplaceAllString(left, "$1"); !envName.MatchString(name) {
		return "", "", errors.New("expected a name before the =, made of letters, digits and _ . / -")
	}
	r.exported, r.midLine = r.midLine || name != left, false
	value, err = r.value(right)
	return name, value, err
}

// value reads the value at the start of text, and leaves r.rest at the next assignment or line.
func (r *envReader) value(text string) (string, error) {
	start := strings.TrimLeftFunc(text, isBlank)
	for strings.HasPrefix(start, "\\\n") { // the quote may be on the next line
		start = strings.TrimLeftFunc(start[2:], isBlank)
	}
	if startsWithQuote(start) {
		return r.quoted(start)
	}
	if inner, ok := strings.CutPrefix(start, "`"); ok {
		if value, rest, closed := strings.Cut(inner, "`"); closed && r.endValue(rest) {
			r.doubtIf(!strings.ContainsAny(value, "'\"\n"), doubtBackticks)
			return value, nil
		}
	}
	return r.unquoted(text), nil
}

// endValue continues at rest, if that may follow a closing quote.
func (r *envReader) endValue(rest string) bool {
	switch {
	case endsLine(rest):
		r.rest = rest
		r.skipLine()
	case r.exported && nextAssignment.MatchString(rest):
		r.rest, r.midLine = rest, true
	default:
		return false
	}
	return true
}

func (r *envReader) unquoted(text string) string {
	var b strings.Builder
	for continued := true; continued; {
		var part string
		part, continued = r.unquotedLine(text)
		b.WriteString(part)
		if text = r.rest; continued && r.exported && nextAssignment.MatchString(part[max(len(part)-1, 0):]+firstLine(text)) {
			r.midLine, continued = true, false
		}
	}
	value := strings.TrimFunc(b.String(), isBlank)
	r.doubtIf(expansion.MatchString(value), doubtExpansion)
	r.doubtIf(shellEscape.MatchString(value), doubtBackslash)
	r.doubtIf(furtherAssignment.MatchString(value), doubtAssignments)
	return value
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// unquotedLine returns the part of an unquoted value that is on the first line of text.
func (r *envReader) unquotedLine(text string) (part string, continued bool) {
	line, rest, _ := strings.Cut(text, "\n")
	if r.exported {
		at := furtherAssignment.FindStringSubmatchIndex(line)
		if at != nil && withoutComment(line[:at[1]]) == line[:at[1]] {
			r.rest, r.midLine = text[at[2]:], true
			return line[:at[2]], false
		}
	}
	r.rest = rest
	if part = withoutComment(line); part != line || !strings.HasSuffix(line, `\`) {
		return part, false
	}
	if part = line[:len(line)-1]; endsLine(rest) || isAssignment(rest) && !endsInBlank(part) {
		r.doubts = append(r.doubts, doubtLastBackslash) // as in DIR=C:\temp\
		return line, false
	}
	return part, true
}

func withoutComment(line string) string {
	line, _, _ = strings.Cut(line, " #")
	line, _, _ = strings.Cut(line, "\t#")
	return line
}

func endsInBlank(s string) bool { return strings.TrimRightFunc(s, isBlank) != s }

// isAssignment reports whether the first line of text is valid by itself.
func isAssignment(text string) bool {
	left, _, found := strings.Cut(firstLine(text), "=")
	return found && envName.MatchString(exportKeyword.ReplaceAllString(strings.TrimFunc(left, isBlank), "$1"))
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`", "\r", `\r`)

// marshalEnv quotes the values so that a shell expands nothing in them.
func marshalEnv(entries []Entry) (text []byte, err error) {
	for _, e := range entries {
		if !envName.MatchString(e.Key) {
			return nil, fmt.Errorf("the key %q cannot be a name in the format env", e.Key)
		}
		value := string(e.Value)
		if strings.ContainsAny(value, "'\r") {
			value = `"` + escaper.Replace(value) + `"`
		} else if !needsNoQuotes.MatchString(value) {
			value = "'" + value + "'"
		}
		text = fmt.Appendf(text, "%s=%s\n", e.Key, value)
	}
	return text, nil
}
