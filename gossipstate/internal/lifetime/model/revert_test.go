package model

// This file models an owner that is reverted while it runs, and so signs its versions again. It has one owner and two peers. A key
// may be a shared one or a rule of the access list, since both are merged by their clocks. No tombstone is dropped.

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// branch is one signed state of the owner.
type branch struct {
	version, rewritten version
	entries            [keys]forkEntry
}

// forkEntry is a value or a delete. The zero value means that the key has none.
type forkEntry struct {
	write   id
	clock   uint8
	version version
	deleted bool
}

// contradicts reports whether next cannot come from held, although its version is at least as high.
func (held branch) contradicts(next branch) bool {
	for key, e := range held.entries {
		switch found := next.entries[key]; {
		case found == e:
		case found.version <= held.version, found.clock < e.clock:
			return true
		case found.clock == e.clock && found.write != e.write && next.rewritten <= held.version:
			return true
		}
	}
	return false
}

// merge keeps the higher clock under each key, and theirs on a tie.
func (ours branch) merge(theirs branch) branch {
	merged := ours
	merged.version, merged.rewritten = max(ours.version, theirs.version)+1, max(ours.rewritten, theirs.rewritten)
	for key, winner := range theirs.entries {
		own := ours.entries[key]
		switch {
		case own == winner:
			continue
		case own.clock > winner.clock:
			winner = own
		case own.clock == winner.clock && own.write != winner.write:
			merged.rewritten = merged.version
		}
		winner.version = merged.version
		merged.entries[key] = winner
	}
	return merged
}

type forkState struct {
	own, saved     branch
	peers          [2]branch
	writes         id
	reverts        uint8
	isSaved        bool
	trustsVersions bool // the flaw: a higher version counts as a successor
}

func (s *forkState) write(key int, deletes bool) bool {
	old := s.own.entries[key]
	if s.writes == maxWrites || deletes && (old.write == 0 || old.deleted) {
		return false
	}
	s.writes++
	s.own.version++
	s.own.entries[key] = forkEntry{s.writes, old.clock + 1, s.own.version, deletes}
	return true
}

func (s *forkState) succeeds(next, held branch) bool {
	return next.version >= held.version && (s.trustsVersions || !held.contradicts(next))
}

func (s *forkState) offer(next branch, to int) bool {
	if next == s.peers[to] || !s.succeeds(next, s.peers[to]) {
		return false
	}
	s.peers[to] = next
	return true
}

// takeBack merges a peer's copy if the owner lacks it.
func (s *forkState) takeBack(from int) bool {
	if s.succeeds(s.own, s.peers[from]) {
		return false
	}
	s.own = s.own.merge(s.peers[from])
	return true
}

type forkStep struct {
	name  string
	free  bool // it is a transfer
	apply func(*forkState) bool
}

func forkSteps() []forkStep {
	steps := []forkStep{
		{"save", false, func(s *forkState) bool {
			first := !s.isSaved
			s.saved, s.isSaved = s.own, true
			return first
		}},
		{"revert", false, func(s *forkState) bool {
			s.own, s.reverts = s.saved, s.reverts+1
			return s.isSaved && s.reverts <= 2
		}},
	}
	for key := range keys {
		steps = append(steps,
			forkStep{fmt.Sprint("set k", key), false, func(s *forkState) bool { return s.write(key, false) }},
			forkStep{fmt.Sprint("delete k", key), false, func(s *forkState) bool { return s.write(key, true) }})
	}
	for p := range 2 {
		steps = append(steps,
			forkStep{fmt.Sprint("send to p", p), true, func(s *forkState) bool { return s.offer(s.own, p) }},
			forkStep{fmt.Sprint("relay to p", p), true, func(s *forkState) bool { return s.offer(s.peers[1-p], p) }},
			forkStep{fmt.Sprint("merge p", p), true, func(s *forkState) bool { return s.takeBack(p) }})
	}
	return steps
}

// lostBy returns how a step has undone what a peer held, or "". Only a merge may replace a write by one with the same clock.
func (s *forkState) lostBy(before *forkState) string {
	for p, held := range before.peers {
		for key, was := range held.entries {
			now := s.peers[p].entries[key]
			unmergedTie := now.clock == was.clock && now.write != was.write && s.peers[p].rewritten == 0
			if now.clock < was.clock || unmergedTie {
				return fmt.Sprintf("p%d loses write %d", p, was.write)
			}
		}
	}
	return ""
}

func (s forkState) explore(steps []forkStep, seen map[forkState]bool) (counterexample string) {
	atRest := true
	for _, st := range steps {
		next := s
		if !st.apply(&next) {
			continue
		}
		atRest = atRest && !st.free
		violation := next.lostBy(&s)
		if violation == "" && !seen[next] {
			seen[next] = true
			violation = next.explore(steps, seen)
		}
		if violation != "" {
			return st.name + "; " + violation
		}
	}
	if atRest && (s.peers[0] != s.own || s.peers[1] != s.own) {
		return "in the end the nodes disagree"
	}
	return ""
}

func TestNoRevertUndoesWhatAPeerHoldsInAnyOrder(t *testing.T) {
	seen := map[forkState]bool{}
	require.Empty(t, forkState{}.explore(forkSteps(), seen))
	t.Log(len(seen), "states")
	require.Contains(t, forkState{trustsVersions: true}.explore(forkSteps(), map[forkState]bool{}), "loses write")
}
