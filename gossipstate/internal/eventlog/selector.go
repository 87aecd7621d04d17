package eventlog

import (
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxSelector bounds a Selector, in bytes.
const maxSelector = 1 << 10

// ErrBadSelector means that a Selector cannot be sent.
var ErrBadSelector = errors.New("tags must be NAME or NAME=VALUE, printable, and at most 1 KiB in total")

// Selector selects the members that have all of some tags. It lists them separated by spaces, each as NAME=VALUE, or as NAME for any
// value. The empty Selector selects every member.
type Selector string

// Terms returns the listed tags.
func (s Selector) Terms() []string {
	if s == "" {
		return nil
	}
	return strings.Split(string(s), " ")
}

// Matches reports whether s selects a member with these tags.
func (s Selector) Matches(tags map[string]string) bool {
	for _, term := range s.Terms() {
		name, want, withValue := strings.Cut(term, "=")
		if value, ok := tags[name]; !ok || withValue && value != want {
			return false
		}
	}
	return true
}

func (s Selector) valid() bool {
	return len(s) <= maxSelector && utf8.ValidString(string(s)) && !strings.ContainsFunc(string(s), unicode.IsControl) &&
		!slices.ContainsFunc(s.Terms(), func(term string) bool { return term == "" || term[0] == '=' })
}
