package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// tagFlag is the value of a repeatable flag of the form NAME[=VALUE]. A name alone has an empty value.
type tagFlag map[string]string

// addTagFlag adds the repeatable filter --tag NAME[=VALUE] to c. Parsing the command line fills the returned map, and appends the names
// that may have any value to anyValue.
func addTagFlag(c *cobra.Command, anyValue *[]string, usage string) map[string]string {
	f := tagFlag{}
	c.Flags().Var(typedFlag{f, func(text string) error {
		if name := strings.TrimSpace(text); name != "" && !strings.Contains(name, "=") {
			*anyValue = append(*anyValue, name)
			return nil
		}
		return f.Set(text)
	}}, "tag", usage+" (repeatable: all must match)")
	return f
}

// Set adds one tag, or several that are separated by white space. Only the first "=" of a tag separates, so a value may contain "="
// and ",".
func (f tagFlag) Set(s string) error {
	for _, tag := range splitTags(s) {
		if err := f.add(tag); err != nil {
			return err
		}
	}
	return nil
}

// splitTags splits s at white space if every part is NAME=VALUE. Otherwise s is one tag, so that "a=two words" is rejected as a value
// with a space instead of setting a tag named words.
func splitTags(s string) []string {
	tags := strings.Fields(s)
	if len(tags) == 0 || slices.ContainsFunc(tags, func(tag string) bool { return !strings.Contains(tag, "=") }) {
		return []string{strings.TrimSpace(s)}
	}
	return tags
}

func (f tagFlag) add(s string) error {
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

func (f tagFlag) String() string { return strings.Join(tagPairs(f), " ") }

func (tagFlag) Type() string { return "NAME[=VALUE]" }

// tagPairs returns the tags as NAME=VALUE, sorted by name.
func tagPairs(tags map[string]string) []string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, name+"="+tags[name])
	}
	return pairs
}
