package kvfile

// This file reads the quoted values of .env files.

import (
	"errors"
	"fmt"
	"strings"
)

func startsWithQuote(s string) bool { return s != "" && (s[0] == '"' || s[0] == '\'') }

// quoted reads a value that begins with a quote. As in a shell, adjacent quoted parts and \' are joined.
func (r *envReader) quoted(text string) (string, error) {
	var b strings.Builder
	for startsWithQuote(text) {
		cut := r.cutSingleQuoted
		if text[0] == '"' {
			cut = r.cutDoubleQuoted
		}
		part, rest, closed := cut(text[1:])
		if !closed {
			return "", fmt.Errorf("the quote %c is not closed", text[0])
		}
		b.WriteString(part)
		for text = rest; strings.HasPrefix(text, `\'`); text = text[2:] {
			b.WriteByte('\'')
		}
		if next, continued := strings.CutPrefix(text, "\\\n"); continued && startsWithQuote(next) {
			text = next
		}
	}
	if !r.endValue(text) {
		return "", errors.New(`a quote is not closed, or text follows it; inside double quotes, write a quote as \"`)
	}
	return b.String(), nil
}

// cutSingleQuoted reads up to the closing quote. \' is a quote within the value, except where a shell could end the value
// with it, as in 'C:\temp\'.
func (r *envReader) cutSingleQuoted(text string) (value, rest string, closed bool) {
	var b strings.Builder
	for {
		part, rest, closed := strings.Cut(text, "'")
		unescaped, escaped := strings.CutSuffix(part, `\`)
		if !escaped || !closed || r.mayFollowQuote(rest) {
			r.doubtIf(escaped && endsLine(rest) && strings.Contains(firstLine(rest), "'"), doubtClosingQuote)
			return b.String() + part, rest, closed
		}
		b.WriteString(unescaped + "'")
		text = rest
	}
}

func (r *envReader) mayFollowQuote(rest string) bool {
	if strings.HasPrefix(rest, `\''`) || strings.HasPrefix(rest, `"'"`) { // the ways to write a quote in a shell
		return true
	}
	return endsLine(rest) || r.exported && nextAssignment.MatchString(rest)
}

// escapes maps the character after a backslash in double quotes to its meaning. Before any other, the backslash is text.
var escapes = map[byte]string{'n': "\n", 'r': "\r", 't': "\t", '"': `"`, '\\': `\`, '$': "$", '`': "`", '\n': ""}

// cutDoubleQuoted reads up to the closing quote.
func (r *envReader) cutDoubleQuoted(text string) (value, rest string, closed bool) {
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] == '"' {
			r.doubtDoubleQuoted(text[:i])
			return b.String(), text[i+1:], true
		}
		if text[i] == '\\' && i+1 < len(text) {
			if meaning, ok := escapes[text[i+1]]; ok {
				b.WriteString(meaning)
				i++
				continue
			}
		}
		b.WriteByte(text[i])
	}
	return "", "", false
}
