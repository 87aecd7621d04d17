package kvfile

// This file holds the .env format. The usual libraries for it expand $NAME and do not report line numbers.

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
)

func parseEnv(text []byte, c *collector) error {
	for rest, line := string(text), 1; rest != ""; {
		name, value, after, err := cutAssignment(rest)
		if err != nil {
			return lineError(line, "%v", err)
		}
		if name != "" {
			if err := c.add(Entry{Key: name, Value: []byte(value), Line: line}); err != nil {
				return err
			}
		}
		line += strings.Count(rest[:len(rest)-len(after)], "\n")
		rest = after
	}
	return nil
}

// isBlank reports whether r is white space within a line. Concatenated files can have a byte order mark on any line.
func isBlank(r rune) bool { return r != '\n' && unicode.IsSpace(r) || r == '\ufeff' }

func isEmptyOrComment(line string) bool {
	line = strings.TrimLeftFunc(line, isBlank)
	return line == "" || line[0] == '#'
}

// cutAssignment reads the first line of text, or several if a quoted value spans them. name is "" if the line assigns nothing.
func cutAssignment(text string) (name, value, rest string, err error) {
	line, rest, _ := strings.Cut(text, "\n")
	if isEmptyOrComment(line) {
		return "", "", rest, nil
	}
	left, right, found := strings.Cut(line, "=")
	if !found {
		return "", "", "", errors.New("expected NAME=VALUE, or a comment that begins with #")
	}
	name = exportKeyword.ReplaceAllString(strings.TrimFunc(left, isBlank), "$1")
	if !envName.MatchString(name) {
		return "", "", "", errors.New("expected a name before the =, made of letters, digits and _ . / -")
	}
	if start := strings.TrimLeftFunc(text[len(left)+1:], isBlank); startsWithQuote(start) {
		value, rest, err = cutQuoted(start)
		return name, value, rest, err
	}
	right, _, _ = strings.Cut(right, " #")
	right, _, _ = strings.Cut(right, "\t#")
	return name, strings.TrimFunc(right, isBlank), rest, nil
}

func startsWithQuote(s string) bool { return s != "" && (s[0] == '"' || s[0] == '\'') }

// escapes maps the character after a backslash in double quotes to its meaning. Before any other, the backslash is text.
var escapes = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '"': '"', '\\': '\\', '$': '$', '`': '`'}

// cutQuoted reads a quoted value and the remainder of its last line. As in a shell, adjacent quoted parts and \' are joined.
func cutQuoted(text string) (value, rest string, err error) {
	var b strings.Builder
	for startsWithQuote(text) {
		quote, i := text[0], 1
		for ; i < len(text) && text[i] != quote; i++ {
			c := text[i]
			if c == '\\' && quote == '"' && i+1 < len(text) && escapes[text[i+1]] != 0 {
				i++
				c = escapes[text[i]]
			}
			b.WriteByte(c)
		}
		if i == len(text) {
			return "", "", fmt.Errorf("the quote %c is not closed", quote)
		}
		for text = text[i+1:]; strings.HasPrefix(text, `\'`); text = text[2:] {
			b.WriteByte('\'')
		}
	}
	tail, rest, _ := strings.Cut(text, "\n")
	if !isEmptyOrComment(tail) {
		return "", "", errors.New(`a quote is not closed, or text follows it; inside double quotes, write a quote as \"`)
	}
	return b.String(), rest, nil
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
