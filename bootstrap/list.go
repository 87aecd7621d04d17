// This file reads lists of addresses as people paste them.

package bootstrap

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// separator matches a comment, or what stands between the entries of a plain list, a JSON array or a list of Python.
var separator = regexp.MustCompile(`#.*|[\n,"']`)

// SplitList returns the entries of texts. Each text may have several, on lines, between commas or as a JSON array, and
// comments from # to the end of a line. If there is no entry at all, it returns texts, for the parser to reject.
func SplitList(texts []string) (entries []string) {
	for _, text := range texts {
		for _, entry := range separator.Split(text, -1) {
			if entry = strings.TrimSpace(entry); !slices.Contains([]string{"", "[", "]"}, entry) {
				entries = append(entries, entry)
			}
		}
	}
	if len(entries) == 0 {
		return texts
	}
	return entries
}

// Dialable is like SplitList, but skips the well-formed addresses that a node cannot dial, such as those for browsers,
// unless no other is left. Malformed entries stay, for the parser to reject.
func Dialable(texts []string) (entries []string, skipped []*AddrError) {
	all := SplitList(texts)
	for _, entry := range all {
		_, err := ParseSeed(entry)
		if e, ok := errors.AsType[*AddrError](err); ok && e.Slug == slugUnusableMultiaddr {
			skipped = append(skipped, e)
		} else {
			entries = append(entries, entry)
		}
	}
	if len(entries) == 0 {
		return all, nil
	}
	return entries, skipped
}
