package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// This file generates histories in which nodes leave and join the topic, commit several writes together, and serve a reader.

const readerDisagrees violationKind = "reader-disagrees"

func TestTopicsAndReaders(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 20), runTopicsSeed) }

func runTopicsSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	setup := historySetup{seed: seed, nodes: 5, followers: 1, feed: true, authority: true, quota: 4 * denseKeys}
	g := generator{startRun(setup, nil), rng, 0}
	names := append([]string{"leave", "leave", "join", "heal"}, absences...)
	for range focusedOperations {
		g.doOneOf(names)
		write := g.drawDenseWrite()
		if rng.IntN(2) == 0 {
			write.name, write.duration = "write-together", 0
		}
		g.do(write)
		g.dropTombstones()
		g.doOneOf([]string{"serve"})
		g.do(operation{name: "wait", duration: 250 * time.Millisecond << rng.IntN(7)})
	}
	g.do(operation{name: "settle"})
	return g.result()
}

func TestTopicOperationsTakeEffect(t *testing.T) {
	h := shortHistory(t, "nodes: 4; followers: 1; feed: true; authority: true;"+
		"write-together n1 +a +b; wait 5s; serve n2; leave n1; write n2 -a +c; wait 5s; join n1; wait 20s; serve n1")
	r := startRun(h.historySetup, nil)
	for _, o := range h.operations {
		r.do(o)
	}
	require.Nil(t, r.s.violation)
	require.Equal(t, h.operations, r.applied.operations)
	require.True(t, r.machines[3].proc.Reads())
	for _, n := range r.machines {
		require.Equal(t, []bool{false, true, true}, []bool{r.hasKey(n, "a"), r.hasKey(n, "b"), r.hasKey(n, "c")}, n.name())
	}
}

// writeTogether commits changes as a replica does for several clients at once.
func (f *fleet) writeTogether(n *node, changes []keyChange) bool {
	f.together = true
	defer func() { f.together = false }()
	return f.change(n, 0, changes...)
}

// hasStoredAllOf reports whether other could confirm to n that its disk has all that n holds of Main.
func hasStoredAllOf(other, n *node) bool {
	if !acceptsKeys(other) || n.proc.linkTo(other.id) == nil || n.proc.s.separated(n, other) {
		return false
	}
	return checksumOf(other.proc) == checksumOf(n.proc) && !other.proc.Disk.Pending()
}

// leave makes n leave Main and erase it from its disk, if another holder has stored all of it.
func (f *fleet) leave(n *node) bool {
	p := n.proc
	if !acceptsKeys(n) || diskMayFail(p) || p.Life.Orphans(mainTopicName) > 0 {
		return false
	}
	if !slices.ContainsFunc(f.holders(n), func(other *node) bool { return hasStoredAllOf(other, n) }) {
		return false
	}
	f.note("", "n%d leaves the topic", n.index)
	f.memory[n], f.disk[n] = readings{}, readings{}
	if err := leaveMain(p); err != nil {
		f.s.fail("n%d cannot leave: %v", n.index, err)
	}
	return true
}

func (f *fleet) join(n *node) bool {
	if !writable(n) || holdsMain(n) || diskMayFail(n.proc) {
		return false
	}
	f.note("", "n%d joins the topic", n.index)
	if err := joinMain(n.proc); err != nil {
		f.s.fail("n%d cannot join: %v", n.index, err)
	}
	return true
}

// serve lets each reader that can reach member read its feed.
func (f *fleet) serve(member *node) (served bool) {
	for _, n := range f.machines {
		if !n.readsFeed || n.proc == nil || !acceptsKeys(member) || f.s.separated(n, member) {
			continue
		}
		f.note("", "n%d serves n%d", member.index, n.index)
		if err := readFeed(n.proc, member.proc); err != nil {
			f.note("", "  that fails: %v", err) // as when the reader refuses the copy of a member that is behind
		}
		served = true
	}
	return served
}

// checkFeed checks that the readers of a settled network come to show what its holders do.
func (f *fleet) checkFeed() {
	for _, member := range f.holders() {
		if !f.serve(member) {
			return
		}
	}
	for _, key := range slices.Sorted(maps.Keys(f.writes)) {
		want := f.memory[f.holders()[0]][key].value
		for _, n := range f.machines {
			if got := f.memory[n][key].value; n.readsFeed && got != want {
				f.fail(readerDisagrees, key, "in the end the reader n%d shows %s instead of %s", n.index, got, want)
			}
		}
	}
}
