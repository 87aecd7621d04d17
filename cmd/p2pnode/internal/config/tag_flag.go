package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// TagFlag is the value of a repeatable flag of the form NAME[=VALUE]. A name alone has an empty value.
type TagFlag map[string]string

// Set adds one tag, or several that are separated by white space. Only the first "=" of a tag separates, so a value may contain "="
// and ",".
func (f TagFlag) Set(s string) error {
	for _, tag := range SplitTags(s) {
		if err := f.add(tag); err != nil {
			return err
		}
	}
	return nil
}

// SplitTags splits s at white space if every part is NAME=VALUE. Otherwise s is one tag, so that "a=two words" is rejected as a value
// with a space instead of setting a tag named words.
func SplitTags(s string) []string {
	tags := strings.Fields(s)
	if len(tags) == 0 || slices.ContainsFunc(tags, func(tag string) bool { return !strings.Contains(tag, "=") }) {
		return []string{strings.TrimSpace(s)}
	}
	return tags
}

func (f TagFlag) add(s string) error {
	name, value, _ := strings.Cut(s, "=")
	if name == "" {
		return errors.New("must be NAME=VALUE, for example zone=eu")
	}
	if old, seen := f[name]; seen && old != value {
		return fmt.Errorf("the tag %q is already given as %q, and a tag has only one value", name, old)
	}
	f[name] = value
	return nil
}

func (f TagFlag) String() string { return strings.Join(TagPairs(f), " ") }

func (TagFlag) Type() string { return "NAME[=VALUE]" }

// TagPairs returns the tags as NAME=VALUE, sorted by name.
func TagPairs(tags map[string]string) []string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, name+"="+tags[name])
	}
	return pairs
}
