package config

// This file words the mistakes of a configuration file. The errors of go-toml are not passed on: each repeats seven whole lines,
// and takes time in proportion to the file.

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// Guesses, so that an error fits on a screen.
const (
	maxExcerpt     = 120 // bytes of a line or a key
	maxUnknownKeys = 10
)

// document is a configuration file.
type document struct {
	file string
	text []byte
}

// lineAt returns the number of the line that has the byte at offset, and its text before and from that byte.
func (d document) lineAt(offset int) (number int, before, after []byte) {
	before = d.text[:offset]
	after, _, _ = bytes.Cut(d.text[offset:], []byte("\n"))
	return bytes.Count(before, []byte("\n")) + 1, before[bytes.LastIndexByte(before, '\n')+1:], after
}

// secretLine matches a line that may have a passphrase, also under a misspelt key. Its group is the text before the value.
var secretLine = regexp.MustCompile(`(?i)^(.*?(?:se[ckr]{2}|pass)\w*["']?\s*[=:]?)`)

// excerpt returns the line at offset, cut around that place if it is long. With a note, it underlines length bytes from there.
func (d document) excerpt(offset, length int, note string) string {
	number, before, after := d.lineAt(offset)
	if key := secretLine.FindSubmatch(slices.Concat(before, after)); key != nil {
		return fmt.Sprintf("%d| %s (hidden)", number, display.PlainLines(input.Clip(string(key[1]), maxExcerpt)))
	}
	start := string(before)
	if cut := len(start) - maxExcerpt/2; cut > 0 && len(before)+len(after) > maxExcerpt {
		start = "…" + strings.ToValidUTF8(start[cut:], "")
	}
	start, end := fmt.Sprintf("%d| %s", number, display.PlainLines(start)), input.Clip(string(after), maxExcerpt)
	if note == "" {
		return start + display.PlainLines(end)
	}
	indent := strings.Map(func(r rune) rune {
		if r == '\t' {
			return r
		}
		return ' '
	}, start)
	underline := strings.Repeat("~", max(1, utf8.RuneCountInString(end[:min(length, len(end))])))
	return start + display.PlainLines(end) + "\n" + indent + underline + " " + note
}

func (d document) checkEncoding() error {
	for offset := 0; offset < len(d.text); {
		r, size := utf8.DecodeRune(d.text[offset:])
		if r == utf8.RuneError && size == 1 {
			line, _, _ := d.lineAt(offset)
			return node.NewError(node.CodeBadConfig, nil, fmt.Sprintf("%s:%d: the line is not UTF-8\n%s", d.file, line, d.excerpt(offset, 0, "")),
				"save the file as UTF-8")
		}
		offset += size
	}
	return nil
}

// unknownKey is a key that no setting has.
type unknownKey struct {
	prefix string // that of its section, as in service[2].
	at     *tomlNode
}

var tableIndex = regexp.MustCompile(`\[\d+\]`)

// String returns the key as the reference writes it. An unknown section is named with its first key.
func (k unknownKey) String() string {
	key := tableIndex.ReplaceAllString(k.prefix, "") + k.at.name
	if k.at.kind == unstable.Table && len(k.at.values) > 0 {
		key += "." + k.at.values[0].name
	}
	return input.Clip(key, maxExcerpt)
}

// unknownKeys returns an error that lists the first unknown keys once each, with a suggestion.
func (d document) unknownKeys(all []unknownKey) error {
	slices.SortStableFunc(all, func(a, b unknownKey) int { return a.at.offset - b.at.offset })
	var first []unknownKey
	counts := map[string]int{}
	for _, k := range all {
		key := k.String()
		if counts[key]++; counts[key] == 1 {
			first = append(first, k)
		}
	}
	var names, excerpts, meant []string
	for _, k := range first[:min(len(first), maxUnknownKeys)] {
		name := fmt.Sprintf("%q", k)
		if n := counts[k.String()]; n > 1 {
			name += fmt.Sprintf(" (%d times)", n)
		}
		names, excerpts = append(names, name), append(excerpts, d.excerpt(k.at.offset, len(k.at.name), "unknown key"))
		if best := LikelyKey(k.String()); best != "" {
			meant = append(meant, fmt.Sprintf("%q", best))
		}
	}
	what, hint := "unknown key "+names[0], ""
	if len(names) > 1 {
		what = "unknown keys " + strings.Join(names, ", ")
	}
	if len(first) > len(names) {
		what += fmt.Sprintf(" and %d more", len(first)-len(names))
	}
	if len(meant) > 0 {
		hint = "did you mean " + strings.Join(meant, " and ") + "?"
	}
	return node.NewError(node.CodeUnknownConfigKey, nil, what+" in "+d.file+"\n"+strings.Join(excerpts, "\n"), hint)
}

// LikelyKey is the key that was meant by one that does not exist: the same one in another section, or one spelt alike.
func LikelyKey(key string) string {
	var keys []string
	last, best := key[strings.LastIndexByte(key, '.')+1:], ""
	for _, s := range fileSettings() {
		if strings.HasSuffix(s.Key, "."+last) && (best == "" || display.Edits(key, s.Key) < display.Edits(key, best)) {
			best = s.Key
		}
		keys = append(keys, s.Key)
	}
	if best != "" {
		return best
	}
	if best := display.Closest(key, keys); best != "" {
		return best
	}
	// The key may be both misspelt and missing its section.
	for _, k := range keys {
		if _, name, ok := strings.Cut(k, "."); ok && display.Closest(last, []string{name}) != "" {
			return k
		}
	}
	return ""
}

// unquoted matches a line whose value is not a string, an array or a table.
var unquoted = regexp.MustCompile(`^\s*([\w.]+)\s*=\s*([^\s"'\[{#][^"#]*?)\s*(#.*)?$`)

// locate returns the place that an error of go-toml refers to.
func (d document) locate(err error) (offset, length int) {
	if e, ok := errors.AsType[*unstable.ParserError](err); ok { // its highlight is a slice of the text
		return min(cap(d.text)-cap(e.Highlight), len(d.text)), len(e.Highlight)
	}
	if e, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, column := e.Position()
		for range line - 1 {
			offset += bytes.IndexByte(d.text[offset:], '\n') + 1
		}
		return offset + column - 1, 1
	}
	return 0, 0
}

// syntaxError explains an error of go-toml.
func (d document) syntaxError(err error) error {
	message := input.Clip(strings.TrimPrefix(err.Error(), "toml: "), 2*maxExcerpt)
	offset, length := d.locate(err)
	line, before, after := d.lineAt(offset)
	source, hint := string(before)+string(after), ""
	switch m := unquoted.FindStringSubmatch(source); {
	case strings.ContainsAny(source, "“”‘’"):
		hint = `replace the typographic quotes with "`
	case strings.ContainsFunc(source, func(r rune) bool { return r > unicode.MaxASCII && unicode.In(r, unicode.Zs, unicode.Cf) }):
		hint = "the line has a no-break space or an invisible character, as text copied from a web page can: type it again"
	case m == nil, strings.Contains(message, "already"):
	case secretLine.MatchString(source):
		hint = "put the value in quotes"
	default:
		hint = fmt.Sprintf("put the value in quotes: %s = %q", input.Clip(m[1], maxExcerpt), input.Clip(m[2], maxExcerpt))
	}
	if secretLine.MatchString(source) && !strings.Contains(message, "already") {
		// The message and the cause quote a part of the value.
		message, err, hint = "the value is not a valid TOML string", nil, cmp.Or(hint, "put it in single quotes, or into a file that @FILE names")
	}
	return node.NewError(node.CodeBadConfig, err, fmt.Sprintf("%s:%d: %s\n%s", d.file, line, message, d.excerpt(offset, length, "here")), hint)
}
