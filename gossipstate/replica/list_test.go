package replica

import (
	"fmt"
	"iter"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestPaginatedListEqualsTheFullList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.mesh(3)
		for i, n := range nodes {
			for j := range 4 {
				n.set(t, fmt.Sprintf("k/%d/%d", j, i), "x")
				n.set(t, fmt.Sprintf("~/%d", j), "x") // one key, three owners
			}
			n.del(t, fmt.Sprintf("k/1/%d", i))
		}
		c.equalSoon(nodes...)
		topic := nodes[0].topic(t)
		for _, o := range []ListOptions{{}, {Prefix: "~/"}, {Tombstones: true}, {Owner: nodes[1].host.ID()}} {
			want, err := topic.List(t.Context(), o)
			require.NoError(t, err)
			require.Greater(t, len(want), 5)
			var got []Value
			for o.Limit = 2; ; {
				page, err := topic.List(t.Context(), o)
				require.NoError(t, err)
				require.LessOrEqual(t, len(page), o.Limit)
				if got = append(got, page...); len(page) < o.Limit {
					break
				}
				o.After, o.AfterOwner = page[1].Key, page[1].Owner
			}
			require.Equal(t, want, got)
		}
		rest, err := topic.List(t.Context(), ListOptions{After: "~/2"})
		require.NoError(t, err)
		require.Len(t, rest, 3, "without AfterOwner, all owners of the key are skipped")
	})
}

func TestASharedKeyIsOnOnePageWhoeverOwnsItNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withFirstSync(0))
		n.mustWrite(t, gossipstate.Mutation{Key: "k"})
		formerOwner := n.host.ID()[:1] // sorts before the present one
		rest, err := n.topic(t).List(t.Context(), ListOptions{After: "k", AfterOwner: formerOwner})
		require.NoError(t, err)
		require.Empty(t, rest)
	})
}

func TestChangesBeginsWithoutASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withFirstSync(0))
		n.mustWrite(t, gossipstate.Mutation{Key: "k/old"})
		next, stop := iter.Pull2(n.topic(t).Changes(t.Context(), "k/"))
		defer stop()
		synced, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, Synced, synced.Kind)
		n.mustWrite(t, gossipstate.Mutation{Key: "other"}, gossipstate.Mutation{Key: "k/new"})
		e, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, "k/new", e.New.Key)
		require.Equal(t, synced.Seq+2, e.Seq)
	})
}
