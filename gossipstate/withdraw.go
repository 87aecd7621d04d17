package gossipstate

import (
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// Beaten returns those of keys for which owner has a live entry, written by itself, that has lost to a later write by another owner. The
// owner should withdraw these entries. Three kinds of entry are not listed: one that loses only to a copy of an earlier write, or of one
// of owner's own writes; a copy that owner keeps for another owner; and one that ties with an
// identical entry, as happens after a backup is adopted, because it must outlast that entry's owner.
func (s *State) Beaten(owner ID, keys []string) []string {
	var beaten []string
	for _, key := range keys {
		mine := s.GetOwned(owner, key)
		if !mine.Live() || !Shared(s.cfg.Domain.Topic, key) || !s.merged.winner(key).beats(mine) {
			continue
		}
		latest := s.Latest(key)
		identical := latest.Entry.Clock == mine.Entry.Clock && sameWrite(latest.Entry, mine.Entry)
		if !mine.write().Copy && latest.Author() != owner && !identical {
			beaten = append(beaten, key)
		}
	}
	slices.Sort(beaten)
	return slices.Compact(beaten)
}

// Latest returns the entry of the last write to a shared key, or the zero Record if no owner has an entry. An adopted copy ranks with
// the clock and author of its original. Unlike Get, it ignores pins, and prefers a value to another owner's
// withdrawal of it.
func (s *State) Latest(key string) Record {
	var latest Record
	for l := range s.merged.of(key) {
		r := l.record()
		if latest.Entry == nil {
			latest = r
		} else if c := r.write().Compare(latest.write()); c > 0 || c == 0 && r.beats(latest) {
			latest = r
		}
	}
	return latest
}

// Contested returns, sorted by key, owner's entries under shared keys that another owner has written too, and those that have
// extensions, as adopted copies do. All its other entries are the only ones under their keys.
func (s *State) Contested(owner ID) (all []Record) {
	if c := s.owners[owner]; c != nil {
		c.tree.eachLeaf(func(l *leaf) {
			if Shared(s.cfg.Domain.Topic, l.entry.Key) && (len(l.entry.Ext) > 0 || s.merged.hasRival(l)) {
				all = append(all, l.record())
			}
		})
	}
	sortByKey(all)
	return all
}

// Contests counts the changes of adopted copies, and of entries under shared keys that several owners have written.
func (s *State) Contests() uint64 { return s.merged.contests }

// A State remembers one contest for each keysPerContest shared entries, and at least minContests. A caller that has missed more
// examines all entries instead, which then costs it only a few for each contest. Guesses.
const (
	keysPerContest = 8
	minContests    = 1024
)

func (m *merged) noteContest(key string) {
	m.contested = append(m.contested, strings.Clone(key)) // the key must not keep its entry in memory
	m.contests++
	if excess := len(m.contested) - max(minContests, m.leaves/keysPerContest); excess > 0 {
		clear(m.contested[:excess])
		m.contested = m.contested[excess:]
	}
}

// ContestedSince returns, sorted, the keys of the changes that Contests has counted since it returned count. complete is false, and
// there are no keys, if those were more than 1,024 and more than an eighth of the shared entries.
func (s *State) ContestedSince(count uint64) (keys []string, complete bool) {
	m := &s.merged
	missed := m.contests - count
	if missed > uint64(len(m.contested)) {
		return nil, false
	}
	keys = slices.Sorted(slices.Values(m.contested[len(m.contested)-int(missed):]))
	return slices.Compact(keys), true
}

// HasShared reports whether owner has an entry under a shared key, which may be a tombstone.
func (s *State) HasShared(owner ID) (has bool) {
	if c := s.owners[owner]; c != nil {
		c.tree.each(func(e *Entry) bool {
			has = Shared(s.cfg.Domain.Topic, e.Key)
			return !has
		})
	}
	return has
}

// Expired returns owner's keys that have expired at now. The owner's node writes their tombstones.
func (s *State) Expired(owner ID, now time.Time) []string {
	var keys []string
	if c := s.owners[owner]; c != nil {
		c.tree.top.eachExpiring(uint64(now.UnixMilli()), func(e *Entry) { keys = append(keys, e.Key) })
	}
	slices.Sort(keys)
	return keys
}

// Withdrawal returns the mutation with which the owner of the live entry r removes it without beating any other write. The tombstone of
// an adopted copy still refers to the original write.
func (r Record) Withdrawal() Mutation {
	m := Mutation{Key: r.Entry.Key, Withdraw: true}
	if r.write().Copy {
		m.Ext = r.Entry.Ext
	}
	return m
}

// Withdrawn reports whether r is a tombstone that marks the withdrawal or expiry of its owner's value, as opposed to a delete.
func (r Record) Withdrawn() bool { return r.Entry != nil && isWithdrawal(r.Entry) }

// Author returns the owner that first wrote r, which must not be the zero Record. It differs from r.Owner if r is a copy that r.Owner
// adopted from a gone owner, and is then only r.Owner's claim.
func (r Record) Author() ID { return r.write().Author }

// write is the write that r stands for. r must not be the zero Record.
func (r Record) write() origin.Write { return origin.Of(r.Owner, r.Entry) }
