package gossipstate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// slowList is List without the ordered index.
func slowList(s *State, prefix string) []Record {
	all := s.merged.winners(prefix)
	for _, c := range s.owners {
		all = append(all, slices.DeleteFunc(c.sorted(prefix, ""), func(r Record) bool { return Shared(s.cfg.Domain.Topic, r.Entry.Key) })...)
	}
	slices.SortFunc(all, func(a, b Record) int {
		return compareLeaves(&leaf{entry: *a.Entry, owner: &a.Owner}, &leaf{entry: *b.Entry, owner: &b.Owner})
	})
	return all
}

func TestTheOrderedIndexFollowsEveryChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		authors, reader := []*author{newAuthor(1), newAuthor(2), newAuthor(3)}, New(DefaultConfig(testDomain))
		keys := rapid.StringMatching(`(~/)?[ab]{1,3}`)
		for range 30 {
			a := rapid.SampledFrom(authors).Draw(t, "author")
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				reader.Drop(a.self.ID)
			case 1:
				reader.Shrink()
			case 2:
				reader.SetWriters(newWriters(map[string][]ID{"a": {a.self.ID}}, nil))
			case 3, 4:
				_, _ = a.tryForgetting(testStart, ForgetAll, Mutation{Key: keys.Draw(t, "key"), Delete: true}) // the key may be absent
			default:
				a.write(t, testStart, set(keys.Draw(t, "key"), "x"), set(keys.Draw(t, "key"), "y"))
				a.snapshot(t, reader)
			}
			prefix, from := rapid.SampledFrom([]string{"", "a", "ab", "~/"}).Draw(t, "prefix"), keys.Draw(t, "from")
			for _, s := range []*State{a.state, reader} {
				want := slowList(s, prefix)
				require.True(t, slices.Equal(want, s.List(prefix)), "List(%q)", prefix)
				want = slices.DeleteFunc(want, func(r Record) bool { return r.Entry.Key < from })
				require.True(t, slices.Equal(want, slices.Collect(s.Scan(prefix, from))), "Scan(%q, %q)", prefix, from)
			}
		}
	})
}

func TestScanOwnedOfALargeCopySkipsOtherOwners(t *testing.T) {
	a, b := newAuthor(1), newAuthor(2)
	var mutations []Mutation
	for i := range 2 * smallCopy {
		mutations = append(mutations, set(fmt.Sprintf("k/%04d", i), "x"))
	}
	a.write(t, testStart, mutations...)
	b.write(t, testStart, set("k/1050", "y"), set("k/1050a", "y"))
	b.snapshot(t, a.state)
	got := slices.Collect(a.state.ScanOwned(a.self.ID, "k/10", "k/1040"))
	require.Len(t, got, 60)
	for _, r := range got {
		require.True(t, r.Owner == a.self.ID && strings.HasPrefix(r.Entry.Key, "k/10"), r.Entry.Key)
	}
}
