package eventlog

// This file repairs an author's keys after it has merged a state that it had lost. That merge works key by key. If both states have
// used a slot, it keeps only one of the two segments, and it keeps only one head.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Branch is what an author has under Prefix in one of its states.
type Branch struct {
	digest   gossipstate.Digest
	head     *storedSegment // nil if the author has sent nothing
	segments []storedSegment
}

type storedSegment struct {
	*segment
	entry *gossipstate.Entry
}

// BranchOf reads the head of author, and its segments that have not expired at now.
func BranchOf(state *gossipstate.State, author gossipstate.ID, now time.Time) Branch {
	var b Branch
	b.digest, _, _ = state.Digest(author)
	for _, r := range state.ListOwned(author, Prefix) {
		slot, ok := slotOf(r.Entry.Key)
		if !ok || !r.Live() {
			continue
		}
		switch s, err := decodeSegment(slot, r.Entry.Value); {
		case err != nil:
		case slot == headSlot:
			b.head = &storedSegment{s, r.Entry}
		case r.Entry.Expires > uint64(now.UnixMilli()):
			b.segments = append(b.segments, storedSegment{s, r.Entry})
		}
	}
	return b
}

// Repair returns the mutations that complete b, which is the merge of ours and lost. The first is the head. The others put displaced
// segments into free slots, and may be left out if they exceed the quota.
//
// If the author has sent events without knowing of earlier ones, a subscriber may have passed those already, or they may have expired.
// The head then starts a generation that continues no other. That gives every subscriber a gap, whenever and wherever it resumes.
func (b Branch) Repair(ours, lost Branch) []gossipstate.Mutation {
	if b.head == nil || ours.head == nil || lost.head == nil {
		return nil
	}
	earlier, later := ours, lost
	if later.head.after.before(earlier.head.after) {
		earlier, later = later, earlier
	}
	head := later.head.header
	afterGap := header{after: Position{max(head.after.Generation+1, b.digest.Generation), max(head.after.Seq, earlier.head.after.Seq)}}
	if first, forked := ours.forkFrom(lost); forked {
		return b.repairFork(ours, lost, first, afterGap)
	}
	if !later.continues(earlier) {
		head = afterGap
	}
	moved := b.place(slices.Concat(ours.segments, lost.segments))
	if len(moved) == 0 && head == b.head.header {
		return nil
	}
	return append([]gossipstate.Mutation{{Key: Prefix, Value: head.encode()}}, moved...)
}

// continues reports whether the numbering of b accounts for all events of an earlier branch.
func (b Branch) continues(earlier Branch) bool {
	last := earlier.head
	return b.head.continues(last.after) || gossipstate.Includes(&b.digest, last.after.Generation, last.entry.Version)
}

// place returns the mutations that add the segments that b lacks, newest first, as far as slots and the window allow.
func (b Branch) place(candidates []storedSegment) (moved []gossipstate.Mutation) {
	var used [maxSegments]bool
	byStart, size := map[Position]*segment{}, 0
	for _, s := range b.segments {
		used[s.slot], byStart[s.after] = true, s.segment
		size += len(s.data)
	}
	slices.SortFunc(candidates, func(x, y storedSegment) int { return cmp.Or(y.after.Compare(x.after), y.last().Compare(x.last())) })
	for _, s := range candidates {
		slot, growth := slices.Index(used[:], false), len(s.data)
		if held := byStart[s.after]; held != nil { // the same segment, possibly before records were appended
			slot, growth = held.slot, len(s.data)-len(held.data)
		}
		if slot < 0 || growth <= 0 || size+growth > maxWindow {
			continue
		}
		used[slot], byStart[s.after] = true, s.segment
		size += growth
		moved = append(moved, gossipstate.Mutation{Key: keyOf(slot), Value: s.data, Expires: s.entry.Expires})
	}
	return moved
}
