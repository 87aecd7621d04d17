package sim

// This file shrinks a failing history by delta debugging.

import (
	"slices"
	"time"
)

type shrinker struct {
	best     historyResult
	run      func(keyHistory) historyResult
	runsLeft int
	tried    map[string]bool
}

// shrinkHistory returns the simplest failure of the same kind that it finds in at most the given number of runs.
func shrinkHistory(failure historyResult, runs int, run func(keyHistory) historyResult) historyResult {
	s := shrinker{best: failure, run: run, runsLeft: runs, tried: map[string]bool{failure.history.String(): true}}
	for s.runsLeft > 0 {
		before := s.best.history.String()
		s.removeKinds()
		s.removeKeys()
		s.removeOperations(func(o operation) bool { return !takesTime(o) }) // the others keep their times
		s.try(s.best.history.withMergedWaits())
		s.removeOperations(takesTime)
		s.simplifySetup()
		s.simplifyOperations()
		if s.best.history.String() == before {
			break
		}
	}
	return s.best
}

func takesTime(o operation) bool { return o.name == "wait" || o.name == "settle" }

// try keeps h if it fails in the same way as the best history so far, and reports whether it does.
func (s *shrinker) try(h keyHistory) bool {
	if s.runsLeft == 0 || s.tried[h.String()] {
		return false
	}
	if h.validate() != nil {
		return false
	}
	s.tried[h.String()] = true
	s.runsLeft--
	result := s.run(h)
	if result.history.fails != s.best.history.fails {
		return false
	}
	s.best = result
	return true
}

// removeOperations tries to remove runs of the operations that match: halves, quarters, and so on to single ones.
func (s *shrinker) removeOperations(match func(operation) bool) {
	matching := func() (positions []int) {
		for i, o := range s.best.history.operations {
			if match(o) {
				positions = append(positions, i)
			}
		}
		return positions
	}
	for size := max(1, len(matching())/2); size > 0; size /= 2 {
		for start := 0; start < len(matching()); {
			rest := matching()[start:]
			if !s.try(s.best.history.withoutOperations(rest[:min(size, len(rest))])) {
				start += size
			}
		}
	}
}

// removeKinds tries to do without each kind of operation, which shortens a history in few runs.
func (s *shrinker) removeKinds() {
	for _, kind := range operationKinds {
		if kind.name == "replace" {
			continue // later operations name the new nodes
		}
		h := s.best.history.clone()
		h.operations = slices.DeleteFunc(h.operations, func(o operation) bool { return o.name == kind.name })
		s.try(h)
	}
}

// removeKeys tries to do without the keys that the violation does not concern.
func (s *shrinker) removeKeys() {
	if s.try(s.best.history.withoutChanges(func(c keyChange) bool { return c.key != s.best.key })) {
		return
	}
	for _, key := range historyKeys {
		if key != s.best.key {
			s.try(s.best.history.withoutChanges(func(c keyChange) bool { return c.key == key }))
		}
	}
}

func (s *shrinker) simplifySetup() {
	for _, simplify := range []func(*keyHistory){
		func(h *keyHistory) { h.quota = 0 },
		func(h *keyHistory) { h.memory = 0 },
		func(h *keyHistory) { h.followers = 0 },
		func(h *keyHistory) { h.authority = false },
		func(h *keyHistory) { h.withoutTopic = nil },
	} {
		h := s.best.history
		simplify(&h)
		s.try(h)
	}
	for n := s.best.history.nodes - 1; n >= 0; n-- {
		s.try(s.best.history.withoutNode(n))
	}
}

func (s *shrinker) simplifyOperations() {
	for i := 0; i < len(s.best.history.operations); i++ {
		for _, simpler := range simplerOperations(s.best.history.operations[i]) {
			h := s.best.history.clone()
			h.operations[i] = simpler
			if s.try(h) {
				break
			}
		}
	}
}

// simplerOperations returns replacements for o, the simplest first.
func simplerOperations(o operation) (simpler []operation) {
	if o.name == "settle" {
		return []operation{{name: "wait", duration: 4 * time.Minute}} // about as long
	}
	for _, d := range []time.Duration{spread, o.duration.Truncate(time.Minute), o.duration.Truncate(time.Second)} {
		if 0 < d && d < o.duration {
			shorter := o
			shorter.duration = d
			simpler = append(simpler, shorter)
		}
	}
	return simpler
}

func (h keyHistory) clone() keyHistory {
	h.withoutTopic = slices.Clone(h.withoutTopic)
	h.operations = slices.Clone(h.operations)
	for i, o := range h.operations {
		h.operations[i].nodes = slices.Clone(o.nodes)
		h.operations[i].changes = slices.Clone(o.changes)
	}
	return h
}

// withoutOperations removes the operations at the given ascending positions. If a machine is no longer replaced, its
// old node takes over the operations of the new one.
func (h keyHistory) withoutOperations(positions []int) keyHistory {
	h = h.clone()
	for _, i := range slices.Backward(positions) {
		removed := h.operations[i]
		h.operations = slices.Delete(h.operations, i, i+1)
		if removed.name == "replace" {
			for _, o := range h.operations {
				mergeNode(o.nodes, removed.nodes[1], removed.nodes[0])
			}
		}
	}
	return h
}

// mergeNode renames the node gone to a lower one, and closes the gap in the numbers.
func mergeNode(nodes []int, gone, into int) {
	for i, n := range nodes {
		if n == gone {
			nodes[i] = into
		} else if n > gone {
			nodes[i]--
		}
	}
}

// withoutNode removes one of the first nodes, and the operations that begin with it.
func (h keyHistory) withoutNode(gone int) keyHistory {
	renumber := func(nodes []int) []int {
		const none = -1
		mergeNode(nodes, gone, none)
		return slices.DeleteFunc(nodes, func(n int) bool { return n == none })
	}
	h = h.clone()
	h.nodes--
	h.withoutTopic = renumber(h.withoutTopic)
	h.operations = slices.DeleteFunc(h.operations, func(o operation) bool { return slices.Index(o.nodes, gone) == 0 })
	for i, o := range h.operations {
		h.operations[i].nodes = renumber(o.nodes)
	}
	return h
}

// withoutChanges may leave empty writes, which the runner skips.
func (h keyHistory) withoutChanges(match func(keyChange) bool) keyHistory {
	h = h.clone()
	for i, o := range h.operations {
		h.operations[i].changes = slices.DeleteFunc(o.changes, match)
	}
	return h
}

func (h keyHistory) withMergedWaits() keyHistory {
	var merged []operation
	for i, o := range h.operations {
		if i > 0 && o.name == "wait" && h.operations[i-1].name == "wait" {
			merged[len(merged)-1].duration += o.duration
		} else {
			merged = append(merged, o)
		}
	}
	h.operations = merged
	return h
}
