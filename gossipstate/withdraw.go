package gossipstate

import (
	"slices"
	"time"
)

// Beaten lists the keys under which owner has a live entry that another owner's entry beats: it is to withdraw them.
func (s *State) Beaten(owner ID, keys []string) []string {
	var beaten []string
	for _, key := range keys {
		mine := s.GetOwned(owner, key)
		if mine.Live() && Shared(s.cfg.Domain.Topic, key) && s.merged.winner(key).beats(mine) {
			beaten = append(beaten, key)
		}
	}
	slices.Sort(beaten)
	return slices.Compact(beaten)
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
