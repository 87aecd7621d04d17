package gossipstate

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// Beaten lists the keys under which owner has a live entry of its own writing that a later write of another owner beats: it is to
// withdraw them. An entry that is beaten only by a copy of an earlier write, or of one of owner's own, is not listed. Nor are the
// copies that owner keeps for others: a keeper withdraws those after a delay. Nor is an entry that ties with an identical
// one, as after a backup was adopted: it must outlast that entry's owner.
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

// Latest is the entry of the last write under a shared key, where a copy counts with the clock and author of its original; the zero
// Record when no owner has an entry. It differs from Get only while a keeper's copy hides a write that the keeper did not know.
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

// Expired lists owner's keys whose time is over at now: its own node writes their tombstones.
func (s *State) Expired(owner ID, now time.Time) []string {
	var keys []string
	if c := s.owners[owner]; c != nil {
		ms := uint64(now.UnixMilli())
		c.tree.each(func(e *Entry) bool {
			if !e.Tombstone && e.Expires != 0 && e.Expires <= ms {
				keys = append(keys, e.Key)
			}
			return true
		})
	}
	slices.Sort(keys)
	return keys
}

// Withdrawal is the mutation with which the owner of r, a live entry, ends it without beating any other write. The tombstone of a
// copy keeps naming the original write.
func (r Record) Withdrawal() Mutation {
	m := Mutation{Key: r.Entry.Key, Withdraw: true}
	if r.write().Copy {
		m.Ext = r.Entry.Ext
	}
	return m
}

// Withdrawn reports whether r is a tombstone that is marked as the withdrawal or expiry of its owner's value, and so is no delete.
func (r Record) Withdrawn() bool { return r.Entry != nil && isWithdrawal(r.Entry) }

// Author is the owner that first wrote r, which must not be the zero Record. It differs from r.Owner for a copy that r.Owner keeps of a
// gone owner's entry, and is then r.Owner's claim.
func (r Record) Author() ID { return r.write().Author }

// write is the write that r stands for. r must not be the zero Record.
func (r Record) write() origin.Write { return origin.Of(r.Owner, r.Entry) }
