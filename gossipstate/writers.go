package gossipstate

import (
	"maps"
	"slices"
)

// Writers holds the rules for which owners may write which shared keys. The rule with the longest matching prefix applies; if none
// matches, any owner may write. A nil *Writers has no rules. It is immutable and safe for concurrent use.
type Writers struct {
	rules   map[string][]ID // by prefix; owners rising
	lengths []int           // of the prefixes, longest first
}

func newWriters(rules map[string][]ID) *Writers {
	if len(rules) == 0 {
		return nil
	}
	lengths := map[int]bool{}
	for prefix := range rules {
		lengths[len(prefix)] = true
	}
	w := &Writers{rules: rules, lengths: slices.Sorted(maps.Keys(lengths))}
	slices.Reverse(w.lengths)
	return w
}

// Rule returns the prefix of the rule for key and its writers, in ascending order. ruled is false if any owner may write key.
func (w *Writers) Rule(key string) (prefix string, writers []ID, ruled bool) {
	if w == nil {
		return "", nil, false
	}
	for _, n := range w.lengths {
		if n > len(key) {
			continue
		}
		if writers, ruled = w.rules[key[:n]]; ruled {
			return key[:n], writers, true
		}
	}
	return "", nil, false
}

// Allow reports whether owner may write key, which must be a shared key.
func (w *Writers) Allow(owner ID, key string) bool {
	_, writers, ruled := w.Rule(key)
	if !ruled {
		return true
	}
	_, allowed := slices.BinarySearchFunc(writers, owner, ID.Compare)
	return allowed
}

func (w *Writers) equal(other *Writers) bool {
	if w == nil || other == nil {
		return w == other
	}
	return maps.EqualFunc(w.rules, other.rules, slices.Equal)
}

// parseOwners reads owners of 32 bytes each. They must rise; else there are none.
func parseOwners(value []byte) []ID {
	if len(value)%len(ID{}) != 0 {
		return nil
	}
	var owners []ID
	for chunk := range slices.Chunk(value, len(ID{})) {
		id := ID(chunk)
		if n := len(owners); n > 0 && owners[n-1].Compare(id) >= 0 {
			return nil
		}
		owners = append(owners, id)
	}
	return owners
}

func appendOwners(b []byte, owners []ID) []byte {
	for i := range owners {
		b = append(b, owners[i][:]...)
	}
	return b
}

// SetWriters limits the merged view to the entries that w allows their owners to write. It returns the events that readers see.
func (s *State) SetWriters(w *Writers) []Event {
	old, topic := s.merged.allowed, s.cfg.Domain.Topic
	if old.equal(w) {
		return nil
	}
	before := map[string]Record{} // readers must not see the steps in between
	turned := func(f func(c *copyOf, l *leaf)) {
		for _, owner := range slices.SortedFunc(maps.Keys(s.owners), ID.Compare) {
			c := s.owners[owner]
			c.tree.each(func(e *Entry) bool {
				if Shared(topic, e.Key) && old.Allow(owner, e.Key) != w.Allow(owner, e.Key) {
					f(c, c.leaf(e.Key))
				}
				return true
			})
		}
	}
	turned(func(c *copyOf, l *leaf) { // out of where they are by the old rules
		if _, known := before[l.entry.Key]; !known {
			before[l.entry.Key] = s.Visible(s.Get(l.entry.Key))
		}
		s.merged.change(nil, topic, c.owner, l, nil)
	})
	if s.merged.allowed = w; s.merged.hidden == nil {
		hidden := newMerged()
		s.merged.hidden = &hidden
	}
	turned(func(c *copyOf, l *leaf) {
		s.merged.change(nil, topic, c.owner, nil, l)
	})
	var events []Event
	for _, key := range slices.Sorted(maps.Keys(before)) {
		events = appendChange(events, key, before[key], s.Visible(s.Get(key)))
	}
	return events
}

// Offends reports whether u sets a shared key that its owner may not write.
func (s *State) Offends(u *Update) bool {
	return s.merged.allowed != nil && slices.ContainsFunc(u.Entries, func(e Entry) bool {
		return !e.Tombstone && Shared(s.cfg.Domain.Topic, e.Key) && !s.merged.allowed.Allow(u.Digest.Owner, e.Key)
	})
}
