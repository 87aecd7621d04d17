package consul

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func put(key, value string) replica.Event {
	return replica.Event{Kind: replica.Put, New: replica.Value{Key: key, Value: []byte(value)}}
}

func deleted(key string) replica.Event {
	return replica.Event{Kind: replica.Deleted, New: replica.Value{Key: key}}
}

func (x *keyIndex) commit(events ...replica.Event) {
	x.apply(slices.Values(events), func(string) bool { return true })
}

func TestIndexRisesAndWakesExactlyWhenTheResultChanges(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "a/", "a/b", "ab", "b"})
	rapid.Check(t, func(t *rapid.T) {
		x, model := newKeyIndex(100), map[string]string{}
		r := keyRange{names.Draw(t, "key"), rapid.Bool().Draw(t, "prefix")}
		for range 20 {
			before, was := x.read(r, "")
			waiting := x.join(r)
			switch key, value := names.Draw(t, "changed"), rapid.SampledFrom([]string{"", "1"}).Draw(t, "value"); rapid.IntRange(0, 3).Draw(t, "kind") {
			case 0:
				delete(model, key)
				x.commit(deleted(key))
			case 1: // a snapshot
				model = map[string]string{key: value}
				x.commit(replica.Event{Kind: replica.Lagged}, put(key, value))
			default:
				model[key] = value
				x.commit(put(key, value))
			}
			found, is := x.read(r, "")
			got, want := map[string]string{}, maps.Clone(model)
			for _, e := range found {
				got[e.Key] = string(e.Value)
			}
			maps.DeleteFunc(want, func(key, _ string) bool { return !strings.HasPrefix(key, r.key) || (!r.prefix && key != r.key) })
			require.Equal(t, want, got)
			changed := fmt.Sprint(before) != fmt.Sprint(found)
			require.GreaterOrEqual(t, is, was)
			require.Equal(t, changed, is > was)
			require.Equal(t, changed, x.waiting[r] == nil, "woken")
			x.leave(r, waiting)
			require.Empty(t, x.waiting)
		}
	})
}

func TestForgottenDeletionsLowerNoIndex(t *testing.T) {
	x := newKeyIndex(100)
	x.commit(put("a/kept", "1"), put("a/gone", "1"))
	x.commit(deleted("a/gone"))
	_, was := x.read(keyRange{"a/", true}, "")
	for i := range maxDeletions {
		x.commit(put(fmt.Sprint(i), ""))
		x.commit(deleted(fmt.Sprint(i)))
	}
	require.Equal(t, 1, x.entries.Len())
	for _, r := range []keyRange{{"a/", true}, {"a/gone", false}} {
		_, is := x.read(r, "")
		require.GreaterOrEqual(t, is, was)
	}
}

// BenchmarkKeyChange is the cost of a change while queries wait for other prefixes.
func BenchmarkKeyChange(b *testing.B) {
	for _, queries := range []int{1, 1000} {
		b.Run(fmt.Sprint("queries=", queries), func(b *testing.B) {
			x := newKeyIndex(1)
			for i := range queries {
				x.join(keyRange{fmt.Sprint("app/", i, "/"), true})
			}
			for i := 0; b.Loop(); i++ {
				x.commit(put("app/written/key", fmt.Sprint(i)))
			}
		})
	}
}

func TestIndexOfAListOfFoldersRisesWhenItChanges(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "a/", "a/b", "a/b/c", "a/b/d", "a/é", "a0", "b/c"})
	rapid.Check(t, func(t *rapid.T) {
		x, model := newKeyIndex(100), map[string]bool{}
		r := keyRange{rapid.SampledFrom([]string{"", "a", "a/"}).Draw(t, "prefix"), true}
		var before []string
		for was := uint64(100); x.index < 120; {
			key := names.Draw(t, "changed")
			if model[key] = !model[key]; model[key] {
				x.commit(put(key, ""))
			} else {
				x.commit(deleted(key))
			}
			var want, got []string
			for key, exists := range model {
				if rest, inRange := strings.CutPrefix(key, r.key); exists && inRange {
					want = append(want, r.key+strings.SplitAfter(rest, "/")[0])
				}
			}
			found, is := x.read(r, "/")
			for _, e := range found {
				got = append(got, e.Key)
			}
			slices.Sort(want)
			require.Equal(t, slices.Compact(want), got)
			require.True(t, is > was || is == was && slices.Equal(before, got), "index %d after %d", is, was)
			before, was = got, is
		}
	})
}
