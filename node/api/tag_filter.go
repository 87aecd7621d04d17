package api

import "strings"

// HasTags reports whether the member has all of the given tags. Each is NAME, which matches any value, or NAME=VALUE. Empty
// strings are ignored.
func (m Member) HasTags(tags ...string) bool {
	for _, tag := range tags {
		name, want, withValue := strings.Cut(tag, "=")
		if value, ok := m.Tags[name]; tag != "" && (!ok || withValue && value != want) {
			return false
		}
	}
	return true
}
