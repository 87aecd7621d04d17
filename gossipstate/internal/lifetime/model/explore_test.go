package model

// This file explores the rules exhaustively, and checks the promises of docs/guarantees.md in every state.

import (
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var deep = flag.Bool("deep", false, "also explore the models that take minutes")

// budget bounds the steps of each kind. Transfers, withdrawals, objections and reviews are not bounded.
type budget struct {
	nodes, keys                                uint8
	writes, collects, adopts, drops            uint8
	newcomers, rules, snapshots, restoredDisks uint8
	crashes                                    uint8 // a snapshot then stands for the last batch
	lateRule                                   bool  // the rule forbids only lateWriter, and is made before a writer has caught up
	deep                                       bool
}

var models = map[string]budget{
	"overwrites and deletes":       {nodes: 3, keys: 1, writes: 3, collects: 1},
	"a peer is no witness":         {nodes: 4, keys: 1, writes: 2, collects: 1},
	"two keys":                     {nodes: 3, keys: 2, writes: 3, collects: 1},
	"both sides are stale":         {nodes: 2, keys: 2, writes: 4, collects: 2},
	"adoption":                     {nodes: 3, keys: 1, writes: 2, collects: 1, adopts: 1},
	"retirement and return":        {nodes: 3, keys: 1, writes: 2, collects: 1, drops: 1},
	"adoption by one node":         {nodes: 3, keys: 1, writes: 1, adopts: 1, drops: 2},
	"created again":                {nodes: 2, keys: 1, writes: 3, collects: 1, adopts: 1, drops: 1},
	"a third node joins":           {nodes: 2, keys: 1, writes: 2, collects: 1, adopts: 1, drops: 1, newcomers: 1},
	"a restored or a new disk":     {nodes: 3, keys: 1, writes: 2, collects: 1, snapshots: 1, restoredDisks: 1},
	"a crash between batches":      {nodes: 2, keys: 1, writes: 3, collects: 1, snapshots: 1, crashes: 1},
	"a newcomer sees a new key":    {nodes: 2, keys: 1, writes: 3, collects: 1, drops: 1, newcomers: 1},
	"a write rule":                 {nodes: 3, keys: 1, writes: 2, collects: 1, adopts: 1, rules: 1},
	"behind an older delete":       {nodes: 3, keys: 1, writes: 4, collects: 2, drops: 1},
	"restored behind a new key":    {nodes: 3, keys: 1, writes: 3, collects: 2, adopts: 1, drops: 2, snapshots: 1, restoredDisks: 1},
	"restored beside a newcomer":   {nodes: 3, keys: 1, writes: 3, collects: 2, adopts: 1, drops: 1, snapshots: 1, restoredDisks: 1},
	"a write between two hidden":   {nodes: 3, keys: 1, writes: 3, adopts: 1, drops: 1, rules: 1, lateRule: true},
	"a delete between two hidden":  {nodes: 3, keys: 1, writes: 3, collects: 1, adopts: 1, rules: 1, lateRule: true},
	"a crash after a late write":   {nodes: 3, keys: 1, writes: 4, collects: 1, snapshots: 1, crashes: 1},
	"a late write is overwritten":  {nodes: 3, keys: 1, writes: 4, collects: 1, drops: 1},
	"retirement with adoption":     {nodes: 3, keys: 1, writes: 2, collects: 1, adopts: 1, drops: 1, deep: true},
	"created again among three":    {nodes: 3, keys: 1, writes: 3, collects: 1, drops: 1, deep: true},
	"a fourth node joins":          {nodes: 3, keys: 1, writes: 2, collects: 1, drops: 1, newcomers: 1, deep: true},
	"a restore after a retirement": {nodes: 3, keys: 1, writes: 2, collects: 1, drops: 1, snapshots: 1, restoredDisks: 1, deep: true},
}

// openings holds the first steps of the models that are too large to explore from an empty network. They count against
// the budget. Each leads towards a failure that the simulator has found.
var openings = map[string][]string{
	"a write between two hidden": {
		"n1 sets k0", "n0 fetches n1 from n1", "n2 fetches n1 from n1", "n0 sets k0", "n1 fetches n0 from n0", "n1 sets k0",
	},
	"a delete between two hidden": {
		"n1 sets k0", "n0 fetches n1 from n1", "n2 fetches n1 from n1", "n0 deletes k0", "n1 fetches n0 from n0", "n1 sets k0",
	},
	"behind an older delete": {"n1 sets k0", "n1 deletes k0", "n0 sets k0", "n2 fetches n0 from n0", "n2 deletes k0", "n2 drops n0"},
	"a crash after a late write": {
		"n2 sets k0", "n2 deletes k0", "n1 fetches n2 from n2", "n0 sets k0", "n1 fetches n0 from n0", "snapshot",
		"n2 collects k0", "n1 fetches n2 from n2",
	},
	"a late write is overwritten": {
		"n1 sets k0", "n1 deletes k0", "n0 fetches n1 from n1", "n0 drops n1", "n0 collects k0", "n2 sets k0", "n0 fetches n2 from n2",
	},
	"restored behind a new key": {
		"n1 sets k0", "n0 fetches n1 from n1", "n0 deletes k0", "n1 fetches n0 from n0", "n1 withdraws k0", "snapshot",
		"n1 collects k0", "n0 fetches n1 from n1", "n0 collects k0", "n1 fetches n0 from n0", "n1 sets k0",
		"n2 fetches n0 from n0", "n2 fetches n1 from n1",
	},
	"restored beside a newcomer": {
		"n1 sets k0", "n2 fetches n1 from n1", "n2 deletes k0", "n1 fetches n2 from n2", "n1 withdraws k0", "snapshot",
		"n1 collects k0", "n2 fetches n1 from n1", "n2 collects k0", "n1 fetches n2 from n2", "n1 sets k0",
		"n2 fetches n1 from n1", "restore",
	},
}

// restoredNode is the node whose disk is copied and restored.
const restoredNode = 1

// lateWriter is the node that a late rule forbids. It is also the authority, so its objections and marks count.
const lateWriter = 1

type state struct {
	network
	left     budget
	past     [nodes]set // the writes that each node has shown
	disk     node
	diskPast set
}

type step struct {
	name  string
	cost  func(*budget) *uint8 // nil if the step is free
	apply func(*state) bool
	needs uint8 // the highest node that it involves
}

func stepsOf(b budget) (steps []step) {
	size := b.nodes + b.newcomers
	for n := range size {
		steps = append(steps, localSteps(b, n)...)
		for peer := range size {
			if peer != n {
				steps = append(steps, peerSteps(b, n, peer)...)
			}
		}
	}
	return append(steps,
		step{"a node joins", func(b *budget) *uint8 { return &b.newcomers }, (*state).join, 0},
		step{"a rule is made", func(b *budget) *uint8 { return &b.rules }, (*state).makeRule, 0},
		step{"snapshot", func(b *budget) *uint8 { return &b.snapshots }, (*state).snapshot, 0},
		step{"crash", func(b *budget) *uint8 { return &b.crashes }, (*state).crashNode, 0},
		step{"restore", func(b *budget) *uint8 { return &b.restoredDisks }, (*state).restoreDisk, 0})
}

func localSteps(b budget, n uint8) (steps []step) {
	writes := func(b *budget) *uint8 { return &b.writes }
	for key := range b.keys {
		add := func(verb string, cost func(*budget) *uint8, apply func(*state) bool) {
			steps = append(steps, step{fmt.Sprintf("n%d %s k%d", n, verb, key), cost, apply, n})
		}
		add("sets", writes, func(s *state) bool { return s.clientWrite(n, key, false) })
		add("deletes", writes, func(s *state) bool { return s.clientWrite(n, key, true) })
		add("withdraws", nil, func(s *state) bool { return s.withdraw(n, key) })
		add("collects", func(b *budget) *uint8 { return &b.collects }, func(s *state) bool { return s.collect(n, key) })
		add("gives up", nil, func(s *state) bool { return s.left.lateRule && s.giveUp(n, key) })
		add("adopts", func(b *budget) *uint8 { return &b.adopts }, func(s *state) bool { return s.adopt(n, key) })
	}
	learn := func(s *state) bool { return s.learnRule(n, s.nodes[ruleWriter].forbidden) }
	return append(steps, step{fmt.Sprintf("n%d learns the rule", n), nil, learn, n})
}

func peerSteps(b budget, n, peer uint8) (steps []step) {
	add := func(verb string, cost func(*budget) *uint8, apply func(*state) bool) {
		steps = append(steps, step{fmt.Sprintf("n%d %s n%d", n, verb, peer), cost, apply, max(n, peer)})
	}
	for owner := range b.nodes + b.newcomers {
		add(fmt.Sprintf("fetches n%d from", owner), nil, func(s *state) bool { return s.fetch(n, peer, owner) })
		for key := range b.keys {
			add(fmt.Sprintf("objects to k%d of n%d on", key, owner), nil,
				func(s *state) bool { return s.object(n, peer, owner, key) })
		}
	}
	add("reviews", nil, func(s *state) bool { return s.review(n, peer) })
	add("drops", func(b *budget) *uint8 { return &b.drops }, func(s *state) bool { return s.drop(n, peer) })
	return steps
}

// clientWrite leaves out the writes that the rule forbids, unless it is late. The first write is of key 0 on node 1, which
// wins a tie with one peer and loses it with the other.
func (s *state) clientWrite(n, key uint8, deletes bool) bool {
	if s.count == 0 && s.left.crashes == 0 && (n != 1 || key != 0) {
		return false
	}
	stored := &s.nodes[n]
	if n == restoredNode && s.left.crashes > 0 {
		if s.needsBatch(key) && s.flaw != noBatchBeforeWrite {
			s.snapshot()
		}
		stored = &s.disk
	}
	return (s.left.lateRule || s.nodes[ruleWriter].permits(n)) && s.put(n, key, deletes, s.past[n], stored)
}

// needsBatch reports whether restoredNode must store a batch before it writes key: it has received an entry under that
// key since the last one. It may have shown that entry, and no longer hold it.
func (s *state) needsBatch(key uint8) bool {
	for w := id(1); w <= s.count; w++ {
		shownSince := s.past[restoredNode].has(w) && !s.diskPast.has(w)
		if shownSince && !s.disk.holds(key, w) && s.writes[w].key == key && s.writes[w].author != restoredNode {
			return true
		}
	}
	return s.lacksEntry(restoredNode, key, &s.disk)
}

// join adds the newcomer after the writes and drops that it is to miss.
func (s *state) join() bool {
	s.size++
	return s.left.writes+s.left.collects+s.left.drops == 0
}

// makeRule first lets the rule's writer catch up, as the command does.
func (s *state) makeRule() bool {
	if s.left.lateRule {
		return s.learnRule(ruleWriter, 1<<lateWriter)
	}
	for n := range s.size {
		if !s.holdsAll(&s.nodes[ruleWriter], &s.nodes[n]) {
			return false
		}
	}
	return s.learnRule(ruleWriter, 1<<nodes-1-1<<ruleWriter)
}

func (s *state) snapshot() bool {
	s.disk, s.diskPast = s.nodes[restoredNode], s.past[restoredNode]
	return s.left.restoredDisks+s.left.crashes > 0
}

// crashNode applies only if all commits of the node since its last batch were writes of clients. The others wait for a batch.
func (s *state) crashNode() bool {
	version, past := s.disk.copies[restoredNode].version, s.diskPast
	for w := id(1); w <= s.count; w++ {
		if s.writes[w].author == restoredNode && s.writes[w].version == version+1 {
			version++
			past |= s.writes[w].replaces
			past.add(w)
		}
	}
	if version != s.nodes[restoredNode].copies[restoredNode].version {
		return false
	}
	s.crash(restoredNode, s.disk)
	s.past[restoredNode] = past
	s.disk, s.diskPast, s.left.snapshots = node{}, 0, 0
	return true
}

// restoreDisk destroys a disk, unless it is the only copy of something.
func (s *state) restoreDisk() bool {
	n, heir := &s.nodes[restoredNode], &s.nodes[2]
	if n.pins != [keys]pin{} || !s.holdsAll(heir, n) || s.shown(heir, 0) != s.shown(n, 0) {
		return false
	}
	s.review(2, restoredNode)
	s.restore(restoredNode, s.disk)
	s.past[restoredNode] = s.diskPast
	s.disk, s.diskPast, s.left.snapshots = node{}, 0, 0
	return true
}

func (s *state) replaces(a, b id) bool {
	return s.writes[a].key == s.writes[b].key && s.writes[a].replaces.has(b)
}

// mayBeLost reports whether w is a write of lateWriter that no permitted writer has shown.
func (s *state) mayBeLost(w id) bool {
	if !s.left.lateRule || s.nodes[ruleWriter].forbidden == 0 || s.writes[w].author != lateWriter {
		return false
	}
	for n := range s.size {
		if n != lateWriter && s.past[n].has(w) {
			return false
		}
	}
	return true
}

// mayEnd reports whether w is a delete or may be lost, or a chain of writes that replace or beat it ends in such a write.
func (s *state) mayEnd(w id, visited set) bool {
	visited.add(w)
	for next := id(1); next <= s.count; next++ {
		if visited.has(next) || s.writes[next].key != s.writes[w].key || s.replaces(w, next) {
			continue
		}
		if (s.replaces(next, w) || s.beats(next, w)) && s.mayEnd(next, visited) {
			return true
		}
	}
	return s.writes[w].deletes || s.mayBeLost(w)
}

// hasShownNewer reports whether n has shown a newer write that replaces or beats w. A value that has lost only to an
// older write may return, once that write has been deleted and dropped.
func (s *state) hasShownNewer(n uint8, w id) bool {
	for other := w + 1; other <= s.count; other++ {
		beaten := s.writes[other].key == s.writes[w].key && s.beats(other, w)
		if s.past[n].has(other) && !s.mayBeLost(other) && (beaten || s.replaces(other, w)) {
			return true
		}
	}
	return false
}

// checkStep checks what the readers of each node have seen in one step.
func (s *state) checkStep(before *state) (violation string) {
	for n := range s.size {
		crashed := n == restoredNode && s.left.crashes < before.left.crashes
		restored := n == restoredNode && s.past[n] != before.past[n] && !crashed
		for key := range s.left.keys {
			was, now := s.shown(&before.nodes[n], key), s.shown(&s.nodes[n], key)
			switch {
			case crashed && s.writes[was].author != n: // other nodes' last writes return with the next sync
			case was == now, restored:
			case s.isValue(was) && !s.isValue(now) && !s.mayEnd(was, 0):
				violation = fmt.Sprintf("n%d loses write %d", n, was)
			case s.isValue(now) && s.past[n].has(now) && s.hasShownNewer(n, now):
				violation = fmt.Sprintf("n%d shows write %d again", n, now)
			}
			if now != 0 {
				s.past[n].add(now)
			}
		}
	}
	return violation
}

// settle lets all nodes meet and adopt their pins. They must then agree on a write that no other has replaced.
func (s state) settle(steps []step) string {
	const maxRounds = 20
	for range maxRounds {
		before := s.network
		for _, st := range steps {
			if st.cost == nil && st.needs < s.size {
				st.apply(&s)
			}
		}
		if s.network == before && !s.adoptOnePin() {
			return s.checkSettled()
		}
	}
	return "the nodes never come to rest"
}

func (s *state) adoptOnePin() bool {
	for n := range s.size {
		for key, p := range s.nodes[n].pins {
			if p.write != 0 && s.adopt(n, uint8(key)) {
				return true
			}
		}
	}
	return false
}

func (s *state) checkSettled() string {
	for w := id(1); w <= s.count; w++ {
		key := s.writes[w].key
		final := s.shown(&s.nodes[0], key)
		for n := range s.size {
			other := s.shown(&s.nodes[n], key)
			if s.nodes[n].stale() || (other != final && (s.isValue(other) || s.isValue(final))) {
				return fmt.Sprintf("in the end n%d is stale or disagrees", n)
			}
		}
		switch {
		case !s.isValue(final) && !s.mayEnd(w, 0):
			return fmt.Sprintf("in the end write %d is lost", w)
		case s.isValue(final) && s.replaces(w, final) && !s.mayBeLost(w):
			return fmt.Sprintf("in the end write %d is back", final)
		}
	}
	return ""
}

// explorer visits all states depth first. It remembers them by a 64-bit hash.
type explorer struct {
	steps []step
	seed  maphash.Seed
	seen  map[uint64]bool
}

// explore returns the number of states, and a history that breaks a promise.
func explore(t *testing.T, model string, f flaw) (states int, counterexample string) {
	b := models[model]
	x := explorer{stepsOf(b), maphash.MakeSeed(), map[uint64]bool{}}
	s := state{size: b.nodes, flaw: f, left: b}
	for _, name := range openings[model] {
		i := slices.IndexFunc(x.steps, func(st step) bool { return st.name == name })
		require.NotEqual(t, -1, i, "there is no step %q", name)
		before := s
		require.True(t, s.pay(x.steps[i]) && x.steps[i].apply(&s), "the step %q does not apply", name)
		require.Empty(t, s.checkStep(&before))
	}
	counterexample = x.visit(&s)
	return len(x.seen), counterexample
}

func (x *explorer) visit(from *state) (counterexample string) {
	atRest := true
	var s state
	for _, st := range x.steps {
		if s = *from; st.needs >= s.size || !s.pay(st) || !st.apply(&s) {
			continue
		}
		atRest = atRest && st.cost != nil
		violation := s.checkStep(from)
		s.discardUnusedClocks()
		if hash := maphash.Comparable(x.seed, s); violation == "" && !x.seen[hash] {
			x.seen[hash] = true
			violation = x.visit(&s)
		}
		if violation != "" {
			return st.name + "; " + violation
		}
	}
	if atRest {
		return from.settle(x.steps)
	}
	return ""
}

// discardUnusedClocks merges the states that differ only in dropped clocks which no write is left to use.
func (s *state) discardUnusedClocks() {
	if s.left.writes > 0 {
		return
	}
	s.disk.dropped = 0
	for n := range s.nodes {
		s.nodes[n].dropped = 0
	}
}

func (s *state) pay(st step) bool {
	if st.cost == nil {
		return true
	}
	left := st.cost(&s.left)
	if *left == 0 {
		return false
	}
	*left--
	return true
}

func TestTheRulesKeepThePromisesInEveryOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("explores every model in full")
	}
	for name, b := range models {
		t.Run(name, func(t *testing.T) {
			if b.deep && !*deep {
				t.Skip("needs -deep")
			}
			states, counterexample := explore(t, name, 0)
			t.Log(states, "states")
			require.Empty(t, counterexample)
		})
	}
}

func TestEachRuleIsNeeded(t *testing.T) {
	for f, model := range map[flaw]string{
		noRefusal: "adoption", noGaps: "a peer is no witness", noUndecided: "created again among three",
		noExtra: "retirement with adoption", noDispute: "a late write is overwritten",
		noStoredClock: "a crash after a late write", noBatchBeforeWrite: "a crash between batches",
		noOutlasting: "behind an older delete", noDroppedClock: "restored behind a new key",
		noMarks: "retirement and return", noFallback: "a write between two hidden",
		noKeptTombstone: "a delete between two hidden",
	} {
		if models[model].deep && !*deep {
			continue
		}
		_, counterexample := explore(t, model, f)
		t.Log(counterexample)
		assert.NotEmpty(t, counterexample, "flaw %d", f)
	}
}
