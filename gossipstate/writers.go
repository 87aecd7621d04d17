package gossipstate

import (
	"cmp"
	"maps"
	"slices"
)

// Writers holds the rules for which owners may write which shared keys. The rule with the longest matching prefix applies; if none
// matches, any owner may write. A read-only member may write no key. A nil *Writers has no rules. It is immutable and safe for concurrent use.
type Writers struct {
	rules    map[string][]ID // by prefix; owners rising
	lengths  []int           // of the prefixes, longest first
	readOnly map[ID]bool
}

func newWriters(rules map[string][]ID, readOnly map[ID]bool) *Writers {
	if len(rules)+len(readOnly) == 0 {
		return nil
	}
	lengths := map[int]bool{}
	for prefix := range rules {
		lengths[len(prefix)] = true
	}
	w := &Writers{rules: rules, lengths: slices.Sorted(maps.Keys(lengths)), readOnly: readOnly}
	slices.Reverse(w.lengths)
	return w
}

// Rule returns the prefix of the rule for key and its writers, in ascending order. ruled is false if no rule applies to key.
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
	return !w.isReadOnly(owner) && w.ruleAllows(owner, key)
}

// isReadOnly reports whether owner has RoleReadOnly.
func (w *Writers) isReadOnly(owner ID) bool { return w != nil && w.readOnly[owner] }

// ReadOnlyMembers returns the owners that have RoleReadOnly, sorted.
func (w *Writers) ReadOnlyMembers() []ID {
	if w == nil {
		return nil
	}
	return slices.SortedFunc(maps.Keys(w.readOnly), ID.Compare)
}

// hidesOwned reports whether readers of topic do not see the owned keys of owner.
func (w *Writers) hidesOwned(topic string, owner ID) bool {
	return w.isReadOnly(owner) && topic != Members
}

func (w *Writers) ruleAllows(owner ID, key string) bool {
	_, writers, ruled := w.Rule(key)
	if !ruled {
		return true
	}
	_, allowed := slices.BinarySearchFunc(writers, owner, ID.Compare)
	return allowed
}

// sameRules reports whether w and other differ at most in their read-only members.
func (w *Writers) sameRules(other *Writers) bool {
	var none Writers
	return maps.EqualFunc(cmp.Or(w, &none).rules, cmp.Or(other, &none).rules, slices.Equal)
}

// parseOwners decodes a list of 32-byte owner IDs. It returns nil unless they are in ascending order.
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

// SetWriters limits the merged view to the entries that w allows their owners to write. The owned keys of read-only members
// are left out of List, Scan and events too. It returns the events that readers see.
func (s *State) SetWriters(w *Writers) []Event {
	old, topic := s.merged.allowed, s.cfg.Domain.Topic
	owners := slices.SortedFunc(maps.Keys(s.owners), ID.Compare)
	if old.sameRules(w) {
		owners = slices.DeleteFunc(owners, func(id ID) bool { return old.isReadOnly(id) == w.isReadOnly(id) })
	}
	before := map[string]Record{} // readers must not see the steps in between
	turned := func(f func(c *copyOf, l *leaf)) {
		for _, owner := range owners {
			c := s.owners[owner]
			c.tree.each(func(e *Entry) bool {
				if Shared(topic, e.Key) && old.Allow(owner, e.Key) != w.Allow(owner, e.Key) {
					f(c, c.leaf(e.Key))
				}
				return true
			})
		}
	}
	turned(func(c *copyOf, l *leaf) { // remove the leaves from where the old rules put them
		if _, known := before[l.entry.Key]; !known {
			before[l.entry.Key] = s.Visible(s.Get(l.entry.Key))
		}
		s.merged.change(nil, topic, c.owner, l, nil)
	})
	if s.merged.allowed = w; w != nil && s.merged.hidden == nil {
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
	for _, owner := range owners {
		if hidden := w.hidesOwned(topic, owner); hidden != old.hidesOwned(topic, owner) {
			events = s.appendOwned(events, owner, hidden)
		}
	}
	return events
}

// appendOwned appends the events by which readers lose the owned keys of owner if hidden is set, and otherwise get them.
func (s *State) appendOwned(events []Event, owner ID, hidden bool) []Event {
	for _, r := range s.ListOwned(owner, "") {
		switch key := r.Entry.Key; {
		case Shared(s.cfg.Domain.Topic, key):
		case hidden:
			events = appendChange(events, key, s.Visible(r), Record{})
		default:
			events = appendChange(events, key, Record{}, s.Visible(r))
		}
	}
	return events
}

// Hidden is like Writers, for the entries of owners that may not write the key.
func (s *State) Hidden(key string) []Record {
	if s.merged.hidden == nil {
		return nil
	}
	return s.merged.hidden.writers(key)
}

// Offends reports whether u sets a shared key that its owner may not write.
func (s *State) Offends(u *Update) bool {
	return s.merged.allowed != nil && slices.ContainsFunc(u.Entries, func(e Entry) bool {
		return !e.Tombstone && Shared(s.cfg.Domain.Topic, e.Key) && !s.merged.allowed.Allow(u.Digest.Owner, e.Key)
	})
}
