package gossipstate

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// sharedKey identifies one owner's entry under one key.
type sharedKey struct {
	key   string
	owner ID
}

func TestSharedKeyIndexMatchesTheSlowModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newMerged()
		model := map[sharedKey]*leaf{}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			at := sharedKey{keyName(rapid.IntRange(0, 40).Draw(t, "key")), ID{byte(rapid.IntRange(1, 4).Draw(t, "owner"))}}
			var next *leaf
			if rapid.IntRange(0, 2).Draw(t, "remove") > 0 {
				owner, hash := at.owner, wire.KeyHash(at.key)
				entry := Entry{Key: at.key, Clock: Clock(rapid.IntRange(1, 3).Draw(t, "clock"))}
				next = &leaf{prefix: keyPrefix(&hash), entry: entry, owner: &owner}
			}
			old := model[at]
			delete(model, at)
			if old == nil && next == nil {
				continue
			}
			require.Equal(t, slowWinner(model, at.key), m.swap(old, next).record(), "the best of the others")
			if old != nil {
				require.Nil(t, old.next, "what is out of the index keeps nothing alive")
			}
			if next != nil {
				model[at] = next
			}
			if rapid.IntRange(0, 9).Draw(t, "refill") == 0 {
				m.refill(m.leaves)
				m.reserve(rapid.IntRange(-40, 40).Draw(t, "more"))
			}
			require.Equal(t, len(model), m.leaves)
			requireIndexHolds(t, &m, model)
		}
	})
}

func TestIndexShrinksAfterRemovals(t *testing.T) {
	s := New(DefaultConfig(testDomain))
	small, large := newAuthor(1), newAuthor(2)
	small.write(t, testStart, set("color", "teal"))
	for i := range 4 {
		large.write(t, testStart, benchMutations(i*minShrink, minShrink, 0)...)
	}
	small.snapshot(t, s)
	large.snapshot(t, s)
	require.GreaterOrEqual(t, len(s.merged.buckets), 4*minShrink)
	s.Drop(large.self.ID)
	require.Len(t, s.merged.buckets, 1)
	require.Equal(t, "teal", string(s.Get("color").Entry.Value))
}

func TestStateFreesTheMemoryOfDroppedOwners(t *testing.T) {
	s := New(DefaultConfig(testDomain))
	a := newAuthor(1)
	a.write(t, testStart, set("color", "teal"))
	a.snapshot(t, s)
	before := heap()
	owner := func(i int) ID { return ID{1, byte(i >> 8), byte(i)} }
	for i := range wire.MaxOwners {
		s.owners[owner(i)] = &copyOf{}
	}
	for i := range wire.MaxOwners {
		s.Drop(owner(i))
	}
	left := heap() - before
	s.Shrink()
	require.Less(t, heap(), before+left/3)
	a.requireExact(t, s)
}

func TestShrinkReleasesThePagesOfSmallValues(t *testing.T) {
	s := New(DefaultConfig(testDomain))
	a := newAuthor(1)
	a.write(t, testStart, set("color", "teal"))
	a.snapshot(t, s)
	before := s.Get("color").Entry
	s.Shrink()
	after := s.Get("color").Entry
	require.Equal(t, before, after)
	require.NotSame(t, &before.Value[0], &after.Value[0])
}

func slowWinner(model map[sharedKey]*leaf, key string) Record {
	var best Record
	for at, l := range model {
		if r := (Record{at.owner, &l.entry}); at.key == key && r.beats(best) {
			best = r
		}
	}
	return best
}

func requireIndexHolds(t *rapid.T, m *merged, model map[sharedKey]*leaf) {
	keys := map[string]int{}
	for at := range model {
		keys[at.key]++
	}
	winners := m.winners("")
	require.Len(t, winners, len(keys))
	for _, r := range winners {
		require.Equal(t, slowWinner(model, r.Entry.Key), r)
	}
	for i := range 41 {
		key := keyName(i)
		require.Equal(t, slowWinner(model, key), m.winner(key))
		writers := m.writers(key)
		require.Len(t, writers, keys[key])
		for _, r := range writers {
			require.Same(t, model[sharedKey{key, r.Owner}].content(), r.Entry)
		}
	}
	prefixed := slices.DeleteFunc(winners, func(r Record) bool { return r.Entry.Key[:5] != "key/1" })
	require.ElementsMatch(t, prefixed, m.winners("key/1"))
}

// winners are the winners of the keys under prefix, in no order.
func (m *merged) winners(prefix string) []Record {
	var all []Record
	for _, l := range m.buckets {
		start := len(all) // a bucket holds few keys, but maybe many owners
		for ; l != nil; l = l.next {
			if strings.HasPrefix(l.entry.Key, prefix) {
				all = addWinner(all, start, l.record())
			}
		}
	}
	return all
}

// addWinner puts r among all[start:], unless one of the same key there beats it.
func addWinner(all []Record, start int, r Record) []Record {
	for i := start; i < len(all); i++ {
		if all[i].Entry.Key == r.Entry.Key {
			if r.beats(all[i]) {
				all[i] = r
			}
			return all
		}
	}
	return append(all, r)
}
