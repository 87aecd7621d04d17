package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// This file parses the value of a setting. Flags, environment variables and config.toml all use it.

var durationType, prefixListType = reflect.TypeFor[time.Duration](), reflect.TypeFor[node.PrefixList]()

// peerLists are the settings that take the addresses of other peers, which may be pasted with comments.
var peerLists = []string{"network.bootstrap", "network.static_relays", "network.rendezvous"}

// isList reports whether config.toml writes a value of type t as a list.
func isList(t reflect.Type) bool { return t.Kind() == reflect.Slice || t == prefixListType }

// Parse returns the value of s for one text, or for the items of a list or a table. Validate checks its range later.
func (s Setting) Parse(texts ...string) (any, error) {
	if s.Type == prefixListType {
		return parsePrefixes(texts)
	}
	switch s.Type.Kind() {
	case reflect.Slice:
		if s.Type.Elem().Kind() == reflect.Int {
			return parseNumbers(texts)
		}
		if slices.Contains(peerLists, s.Key) {
			texts = bootstrap.SplitList(texts)
		}
		return input.List(texts...), nil
	case reflect.Map:
		return parseTags(texts), nil
	}
	text := texts[0]
	switch {
	case s.Tag.Get("unit") == "MiB":
		return s.parseMiB(text)
	case s.Tag.Get("unit") == "B/s":
		return input.Size(strings.TrimSuffix(text, "/s"), 1)
	case s.Key == "log.level":
		return input.Level(text), nil
	case s.Tag.Get("choices") != "":
		return input.Word(text), nil
	case s.Type == durationType && strings.HasPrefix(s.Tag.Get("range"), "0s "):
		return input.Duration(text)
	case s.Type == durationType:
		return ParseDuration(text)
	case s.Type.Kind() == reflect.String:
		return text, nil
	case s.Type.Kind() == reflect.Bool:
		return input.Bool(text)
	case s.Type.Kind() == reflect.Int:
		return input.Int[int](text)
	case s.Type.Kind() == reflect.Float64:
		return input.Float(text)
	}
	panic(fmt.Sprintf("no text form for a setting of type %v", s.Type))
}

// parseMiB refuses a size that would be rounded to 0, because a later error could no longer show what was written.
func (s Setting) parseMiB(text string) (int, error) {
	n, err := input.Size(text, 1<<20)
	if bytes, _ := input.Size(text, 1); err == nil && n == 0 && bytes > 0 {
		return 0, fmt.Errorf("must be from %s MiB", s.Tag.Get("range"))
	}
	return n, err
}

func parsePrefixes(texts []string) (string, error) {
	if slices.Contains(texts, "") {
		return "", errors.New(`must not have an empty prefix: write "/" for all keys, or [] for none`)
	}
	return strings.Join(input.List(texts...), ","), nil
}

func parseNumbers(texts []string) (numbers []int, err error) {
	for _, text := range input.List(texts...) {
		n, err := input.Int[int](text)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// parseTags reads lists of NAME=VALUE. The result is not a map[string]any, which koanf would merge with the tags of the file.
func parseTags(texts []string) map[string]string {
	tags := map[string]string{}
	for _, text := range texts {
		for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
			for _, tag := range SplitTags(part) {
				if name, value, _ := strings.Cut(tag, "="); tag != "" {
					tags[name] = value
				}
			}
		}
	}
	return tags
}

// kindOf describes how config.toml writes a value of type t.
func kindOf(t reflect.Type) string {
	switch {
	case t == durationType:
		return `a quoted duration with a unit, such as "5s" or "5m"`
	case t.Kind() == reflect.String && !isList(t):
		return "a string, in quotes"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Int:
		return "a whole number"
	case t.Kind() == reflect.Float64:
		return "a number"
	case t == reflect.TypeFor[[]int]():
		return "a list of whole numbers, such as [1, 2]"
	case isList(t):
		return `a list of strings, such as ["a", "b"]`
	default:
		return `a table of strings, such as { a = "b" }`
	}
}

// ParseDuration reads a duration above zero with its unit.
func ParseDuration(s string) (time.Duration, error) {
	d, err := input.Duration(s)
	if err != nil {
		return 0, err
	}
	if d <= 0 {
		return 0, errors.New("must be above zero")
	}
	return d, nil
}
