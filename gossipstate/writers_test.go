package gossipstate

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestLongestPrefixDeterminesTheWriters(t *testing.T) {
	a, b := ID{1}, ID{2}
	w := newWriters(map[string][]ID{"app/": {a}, "app/x/": {a, b}, "frozen/": nil}, nil)
	for key, want := range map[string][2]bool{
		"app/color": {true, false}, "app/x/color": {true, true}, "frozen/x": {false, false},
		"ap": {true, true}, "other": {true, true},
	} {
		require.Equal(t, want, [2]bool{w.Allow(a, key), w.Allow(b, key)}, key)
	}
	require.True(t, (*Writers)(nil).Allow(a, "x"))
}

// drawWriters draws random write rules for authors.
func drawWriters(t *rapid.T, authors []*author) *Writers {
	rules := map[string][]ID{}
	prefixes := rapid.SliceOfDistinct(rapid.SampledFrom([]string{"", "app/", "app/a"}), rapid.ID)
	for _, prefix := range prefixes.Draw(t, "prefixes") {
		rules[prefix] = nil
		for _, a := range authors {
			if rapid.Bool().Draw(t, "may") {
				rules[prefix] = append(rules[prefix], a.self.ID)
			}
		}
		slices.SortFunc(rules[prefix], ID.Compare)
	}
	return newWriters(rules, nil)
}

// For any writes and any changes of the rules, the merged view has only entries that their owners may write.
func TestEntryOfAForbiddenWriterNeverWins(t *testing.T) {
	keys := []string{"a", "app/a", "app/b"}
	checkMany(t, 1000, func(t *rapid.T) {
		s := New(DefaultConfig(testDomain))
		authors := []*author{newAuthor(1), newAuthor(2), newAuthor(3)}
		seen := map[string]string{} // the view, reconstructed from events
		follow := func(events []Event) {
			for _, e := range events {
				switch e.Kind {
				case EventPut:
					seen[e.Key] = string(e.New.Entry.Value)
				case EventDelete:
					delete(seen, e.Key)
				}
			}
		}
		var w *Writers
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			author := rapid.SampledFrom(authors).Draw(t, "author")
			if rapid.Bool().Draw(t, "rules") {
				w = drawWriters(t, authors)
				follow(s.SetWriters(w))
				continue
			}
			key := rapid.SampledFrom(keys).Draw(t, "key")
			author.write(t, testStart, Mutation{Key: key, Value: []byte{byte(rapid.IntRange('a', 'z').Draw(t, "value"))}})
			follow(author.snapshot(t, s).Events)
		}
		for _, key := range keys {
			var want Record
			for _, a := range authors {
				if r := s.GetOwned(a.self.ID, key); w.Allow(a.self.ID, key) && r.beats(want) {
					want = r
				}
			}
			require.Equal(t, want, s.Get(key))
			value := ""
			if want.Live() {
				value = string(want.Entry.Value)
			}
			require.Equal(t, value, seen[key], "what the events told of %s", key)
		}
	})
}

// Rules hide entries and reveal them again. The last write must win even over entries that were hidden when it was
// made.
func TestLastWriteWinsAfterTheRulesAreRemoved(t *testing.T) {
	keys := []string{"a", "app/a", "app/b"}
	checkMany(t, 1000, func(t *rapid.T) {
		s := New(DefaultConfig(testDomain)) // all authors share this state
		authors := []*author{newAuthor(1), newAuthor(2), newAuthor(3)}
		for _, a := range authors {
			a.state = s
		}
		last := map[string]string{}
		var w *Writers
		for i := range rapid.IntRange(1, 20).Draw(t, "steps") {
			a, key := rapid.SampledFrom(authors).Draw(t, "author"), rapid.SampledFrom(keys).Draw(t, "key")
			switch rapid.SampledFrom([]string{"rules", "withdraw", "write", "delete"}).Draw(t, "step") {
			case "rules":
				w = drawWriters(t, authors)
				s.SetWriters(w)
			case "withdraw":
				for _, key := range s.Beaten(a.self.ID, keys) {
					a.write(t, testStart, Mutation{Key: key, Withdraw: true})
				}
			case "write":
				if w.Allow(a.self.ID, key) {
					last[key] = string(rune('a' + i))
					a.write(t, testStart, set(key, last[key]))
				}
			case "delete":
				if w.Allow(a.self.ID, key) && s.Get(key).Live() {
					last[key] = ""
					a.write(t, testStart, del(key))
				}
			}
		}
		s.SetWriters(nil)
		for _, key := range keys {
			require.Equal(t, last[key], read(s, key), key)
		}
	})
}

func TestADeletedKeyStaysDeletedWhenTheRulesEnd(t *testing.T) {
	a, b := newAuthor(1), newAuthor(2)
	b.state = a.state
	b.write(t, testStart, set("k", "b"))
	a.state.SetWriters(newWriters(map[string][]ID{"": {a.self.ID}}, nil))
	a.write(t, testStart, set("k", "a"))
	a.write(t, testStart, del("k"))
	_, err := a.tryForgetting(testStart.Add(time.Hour), uint64(testStart.Add(time.Minute).UnixMilli()))
	require.NoError(t, err)
	a.state.SetWriters(nil)
	require.Empty(t, read(a.state, "k"))
}

func TestForbiddenWriterCannotExhaustAKeysClock(t *testing.T) {
	a, b := newAuthor(1), newAuthor(2)
	b.state = a.state
	a.state.SetWriters(newWriters(map[string][]ID{"": {b.self.ID}}, nil))
	a.write(t, testStart, Mutation{Key: "k", Clock: math.MaxUint64})
	b.write(t, testStart, set("k", "b"))
	require.EqualValues(t, 1, a.state.Get("k").Entry.Clock)
	a.write(t, testStart, Mutation{Key: "k", Clock: 1 << 20})
	b.write(t, testStart, set("k", "b"))
	require.EqualValues(t, 1<<20+1, a.state.Get("k").Entry.Clock)
}

func TestUpdateThatSetsAForbiddenKeyIsOffending(t *testing.T) {
	a := newAuthor(1)
	s := New(DefaultConfig(testDomain))
	update := func(keys ...string) *Update {
		u := &Update{Digest: Digest{Owner: a.self.ID}}
		for _, key := range keys {
			u.Entries = append(u.Entries, Entry{Key: strings.TrimPrefix(key, "!"), Tombstone: key[0] == '!'})
		}
		return u
	}
	require.False(t, s.Offends(update("app/x")))
	s.SetWriters(newWriters(map[string][]ID{"": {{9}}}, nil))
	require.True(t, s.Offends(update("app/x")))
	require.False(t, s.Offends(update("~/x", "work/x", "!app/x")))
}
