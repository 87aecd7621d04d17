package gossipstate

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func scanTombstones(s *State, owner ID) (all, hiding wire.Limits) {
	for _, r := range s.Tombstones(owner) {
		all.Entries++
		all.Bytes += r.Entry.Size()
		isHidden := func(other Record) bool { return other.Live() && other.Entry.Clock <= r.Entry.Clock }
		if slices.ContainsFunc(s.Writers(r.Entry.Key), isHidden) {
			hiding.Entries++
			hiding.Bytes += r.Entry.Size()
		}
	}
	return all, hiding
}

func TestTombstoneSizeEqualsAScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		authors := []*author{newAuthor(1), newAuthor(2), newAuthor(3)}
		for range 60 {
			order := rapid.Permutation([]int{0, 1, 2}).Draw(t, "authors")
			a, other := authors[order[0]], authors[order[1]]
			key := rapid.SampledFrom([]string{"a", "longer", "~/own"}).Draw(t, "key")
			switch rapid.SampledFrom([]string{"fetch", "delete", "set", "drop", "forget", "shrink"}).Draw(t, "step") {
			case "fetch":
				other.write(t, testStart, setX(key))
				other.follow(t, a.state)
			case "delete":
				a.write(t, testStart, setX(key))
				a.write(t, testStart, del(key))
			case "set":
				a.write(t, testStart, setX(key))
			case "drop":
				a.state.Drop(other.self.ID)
			case "forget":
				_, err := a.tryForgetting(testStart, ForgetAll, setX(key))
				require.NoError(t, err)
			case "shrink":
				a.state.Shrink()
			}
			for _, owner := range authors {
				wantAll, wantHiding := scanTombstones(a.state, owner.self.ID)
				all, hiding := a.state.TombstoneSize(owner.self.ID)
				require.Equal(t, wantAll, all)
				require.Equal(t, wantHiding, hiding)
			}
		}
	})
}
