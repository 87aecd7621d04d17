package kvfile

// This file reads JSON, and holds the format that is a JSON object.

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/input"
)

// ownOutput matches the start of what p2pnode prints with --json, and of a signed export. Both are easily mistaken for a file of keys.
var ownOutput = regexp.MustCompile(`^\s*\{[^{]{0,200}"schema":\s*"p2pnode\.[a-z-]+/v`)

func parseJSON(text []byte, c *collector) error {
	if ownOutput.Match(text) {
		return lineError(1, "this is a report or a signed export of p2pnode; use 'state import' for an export, or write the file with 'state export --format json'")
	}
	text = standardize(text)
	r := jsonReader{Decoder: json.NewDecoder(bytes.NewReader(text)), text: text, to: c}
	if bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return lineError(r.lineAt(max(0, int(bad.Offset)-1)), "not valid JSON: %s", input.JSONMistake(bad))
	}
	switch first, line := r.peek(); {
	case c.file.Format == JSON && first == '{':
		return r.object("")
	case c.file.Format == JSON:
		return lineError(line, "expected a JSON object")
	case first != '[':
		return lineError(line, "expected a JSON array, as 'consul kv export' writes it")
	}
	return r.consulExport()
}

// standardize returns a copy of text with spaces in the place of comments and trailing commas.
func standardize(text []byte) []byte {
	text = bytes.Clone(text)
	last := 0 // the latest byte that is neither white space nor in a comment
	for i := 0; i < len(text); i++ {
		for j := range commentLength(text[i:]) {
			if text[i+j] != '\n' {
				text[i+j] = ' '
			}
		}
		switch text[i] {
		case ' ', '\t', '\n':
			continue
		case '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '}', ']':
			if text[last] == ',' {
				text[last] = ' '
			}
		case '/':
			return text // a syntax error, such as a comment that is not closed
		}
		last = i
	}
	return text
}

// commentLength returns the length of the comment at the start of text, or 0.
func commentLength(text []byte) int {
	if text[0] == '#' || bytes.HasPrefix(text, []byte("//")) {
		line, _, _ := bytes.Cut(text, []byte("\n"))
		return len(line)
	}
	if rest, ok := bytes.CutPrefix(text, []byte("/*")); ok {
		if n := bytes.Index(rest, []byte("*/")); n >= 0 {
			return n + len("/**/")
		}
	}
	return 0
}

// jsonReader walks valid JSON and keeps count of its lines.
type jsonReader struct {
	*json.Decoder
	text              []byte
	counted, newlines int // text[:counted] has that many newlines
	to                *collector
}

// lineAt returns the line of an offset, which must not be smaller than in the previous call.
func (r *jsonReader) lineAt(offset int) int {
	r.newlines += bytes.Count(r.text[r.counted:offset], []byte("\n"))
	r.counted = offset
	return r.newlines + 1
}

// peek returns the first byte of the next value, and its line.
func (r *jsonReader) peek() (first byte, line int) {
	rest := bytes.TrimLeft(r.text[r.InputOffset():], " \t\r\n:,")
	return rest[0], r.lineAt(len(r.text) - len(rest))
}

// elements reads an object or an array. read must consume one of its elements.
func (r *jsonReader) elements(read func() error) error {
	_, err := r.Token()
	for err == nil && r.More() {
		err = read()
	}
	if err == nil {
		_, err = r.Token()
	}
	return err
}

func (r *jsonReader) object(path string) error {
	return r.elements(func() error {
		name, err := r.Token()
		if err != nil {
			return err
		}
		return r.value(path + name.(string))
	})
}

func (r *jsonReader) value(key string) error {
	first, line := r.peek()
	if first == '{' && len(key) <= wire.MaxKey { // the collector reports a longer one
		return r.object(strings.TrimSuffix(key, "/") + "/")
	}
	if first == '"' {
		var text string
		if err := r.Decode(&text); err != nil {
			return err
		}
		return r.to.add(Entry{Key: key, Value: []byte(text), Line: line})
	}
	var raw json.RawMessage // keeps the digits of a number
	if err := r.Decode(&raw); err != nil {
		return err
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, raw); err != nil {
		return err
	}
	return r.to.add(Entry{Key: key, Value: compact.Bytes(), Null: first == 'n', Line: line})
}

// marshalObject writes a flat object, because a nested one cannot hold both a and a/b.
func marshalObject(entries []Entry) ([]byte, error) {
	object := make(map[string]string, len(entries))
	for _, e := range entries {
		object[e.Key] = string(e.Value)
	}
	return marshalIndented(object)
}

func marshalIndented(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	err := enc.Encode(v)
	return b.Bytes(), err
}
