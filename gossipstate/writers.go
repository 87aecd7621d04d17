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

	topicRule string // the TopicRule that applies in addition, or ""; see Access.On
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
// The rule of a topic limits those writers further, and has the empty prefix where it applies alone.
func (w *Writers) Rule(key string) (prefix string, writers []ID, ruled bool) {
	prefix, writers, ruled = w.prefixRule(key)
	switch {
	case w == nil || w.topicRule == "":
		return prefix, writers, ruled
	case !ruled:
		return "", w.rules[w.topicRule], true
	}
	return prefix, slices.DeleteFunc(slices.Clone(writers), w.Excludes), true
}

// prefixRule is like Rule, but ignores the rule of the topic.
func (w *Writers) prefixRule(key string) (prefix string, writers []ID, ruled bool) {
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
	return !w.isReadOnly(owner) && !w.Excludes(owner) && w.prefixAllows(owner, key)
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

// hidesOwned reports whether readers of topic do not see an owned key of owner.
func (w *Writers) hidesOwned(topic string, owner ID, key string) bool {
	if w.isReadOnly(owner) {
		return topic != Members
	}
	return w.ExcludesKey(owner, key)
}

func (w *Writers) prefixAllows(owner ID, key string) bool {
	_, writers, ruled := w.prefixRule(key)
	return !ruled || listed(writers, owner)
}

// listed reports whether the ascending owners include owner.
func listed(owners []ID, owner ID) bool {
	_, found := slices.BinarySearchFunc(owners, owner, ID.Compare)
	return found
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

// SetWriters limits the merged view to the entries that w allows their owners to write. The owned keys of read-only members,
// and those that the topic's rule excludes, are left out of List, Scan and events too. It returns the events that readers see.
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
		if old.isReadOnly(owner) != w.isReadOnly(owner) || old.Excludes(owner) != w.Excludes(owner) {
			events = s.appendOwned(events, owner, old)
		}
	}
	return events
}

// appendOwned appends the events by which readers lose or get owned keys of owner, because the rules are no longer old.
func (s *State) appendOwned(events []Event, owner ID, old *Writers) []Event {
	topic := s.cfg.Domain.Topic
	for _, r := range s.ListOwned(owner, "") {
		key := r.Entry.Key
		switch hidden := s.merged.allowed.hidesOwned(topic, owner, key); {
		case Shared(topic, key):
		case hidden == old.hidesOwned(topic, owner, key):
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

// Offends reports whether u sets a shared key that its owner may not write, or an owned key that the topic's rule excludes.
func (s *State) Offends(u *Update) bool {
	w, owner := s.merged.allowed, u.Digest.Owner
	return w != nil && slices.ContainsFunc(u.Entries, func(e Entry) bool {
		switch {
		case e.Tombstone:
			return false
		case Shared(s.cfg.Domain.Topic, e.Key):
			return !w.Allow(owner, e.Key)
		}
		return w.ExcludesKey(owner, e.Key)
	})
}
