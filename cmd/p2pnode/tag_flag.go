package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// tagFlag is the value of a repeatable flag of the form NAME=VALUE.
type tagFlag map[string]string

// addTagFlag adds the repeatable flag --tag NAME=VALUE to c. Parsing the command line fills the returned map.
func addTagFlag(c *cobra.Command, usage string) map[string]string {
	f := tagFlag{}
	c.Flags().Var(f, "tag", usage+" (repeatable)")
	return f
}

// Set adds one tag. Only the first "=" separates, so a value may contain "=" and ",".
func (f tagFlag) Set(s string) error {
	name, value, ok := strings.Cut(s, "=")
	if !ok || name == "" {
		return errors.New("must be NAME=VALUE, for example zone=eu")
	}
	if old, seen := f[name]; seen && old != value {
		return fmt.Errorf("the tag %q is already given as %q, and a tag has only one value", name, old)
	}
	f[name] = value
	return nil
}

func (f tagFlag) String() string { return strings.Join(tagPairs(f), " ") }

func (tagFlag) Type() string { return "NAME=VALUE" }

// tagPairs returns the tags as NAME=VALUE, sorted by name.
func tagPairs(tags map[string]string) []string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, name+"="+tags[name])
	}
	return pairs
}
