// Package public decides what a reader may see. A reader is a peer that follows a published topic without being a
// member.
//
// The package is pure: it has no goroutines, clock or I/O.
package public

import (
	"bytes"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// publicLayers are the only layers that a published topic may hold: its events, and the notes of release 0.4 on its
// keys.
var publicLayers = []string{eventlog.Prefix, gossipstate.LayerPrefix + "handover/"}

// Excludes reports whether key belongs to a job, a service, a lock or any other layer that is not known to be public.
// An owner signs all its keys on a topic together, so a member cannot leave such a key out of a copy that it serves.
func Excludes(key string) bool { return gossipstate.Internal(key) && !hasAnyPrefix(key, publicLayers) }

func hasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// ExcludedKey returns an excluded key that has a value in s, or "" if there is none.
func ExcludedKey(s *gossipstate.State) string {
	for _, prefix := range []string{gossipstate.WorkPrefix, gossipstate.LayerPrefix} {
		for r := range s.Scan(prefix, "") {
			if r.Live() && Excludes(r.Entry.Key) {
				return r.Entry.Key
			}
		}
	}
	return ""
}

// Discloses reports whether u has the value of an excluded key.
func Discloses(u wire.Update) bool {
	return slices.ContainsFunc(u.Entries, func(e wire.Entry) bool { return !e.Tombstone && Excludes(e.Key) })
}

// RumorDiscloses is Discloses for an encoded update. It runs once for each reader, so it avoids decoding.
func RumorDiscloses(data []byte) bool {
	if !bytes.Contains(data, []byte(gossipstate.WorkPrefix)) && !bytes.Contains(data, []byte(gossipstate.LayerPrefix)) {
		return false
	}
	u, err := wire.UnmarshalUpdate(data)
	return err != nil || Discloses(u)
}
