package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestTheRuleOfATopicKeepsSharedKeysAndHidesAllElseOfOtherMembers(t *testing.T) {
	onFeed(t, 2, func(t *testing.T, f *feedNet) {
		writer, other := f.members[0], f.members[1]
		other.set(t, "coffee", "4")
		other.set(t, "~/note", "old")
		within(t, time.Minute, "members agree", func() bool { return f.equal(f.nodes...) })
		viewers := []*node{f.authority, writer, other, f.reader(other), f.reader(other, asFollower())}
		allShow := func(want ...string) bool {
			return !slices.ContainsFunc(viewers, func(n *node) bool {
				values, err := n.topic(t).List(t.Context(), ListOptions{})
				require.NoError(t, err)
				return !slices.EqualFunc(values, want, func(v Value, s string) bool { return v.Key+"="+string(v.Value) == s })
			})
		}
		require.True(t, allShow("coffee=4", "tea=3", "~/note=old"))

		change := RuleChange{Prefix: gossipstate.TopicRule("main"), Writer: writer.host.ID()}
		impact, err := writer.topic(t).RuleImpact(t.Context(), change)
		require.NoError(t, err)
		require.Equal(t, RuleImpact{Kept: 2, Removed: 1, Pending: 2, Room: 2}, impact)
		_, err = f.authority.EditAccess(t.Context(), change.Edit)
		require.NoError(t, err)
		within(t, 2*time.Minute, "the owned key is hidden", func() bool { return allShow("coffee=4", "tea=3") })

		for _, key := range []string{"tea", "~/note"} {
			_, err = other.topic(t).Set(t.Context(), key, []byte("refused"), WriteOptions{})
			require.ErrorContains(t, err, "on topic main")
			other.force("main", gossipstate.Mutation{Key: key, Value: []byte("forged")})
		}
		elsewhere, err := other.Topic("classified")
		require.NoError(t, err)
		_, err = elsewhere.Set(t.Context(), "tea", []byte("1"), WriteOptions{})
		require.NoError(t, err)

		writer.set(t, "~/note", "new")
		time.Sleep(5 * time.Minute) // longer than a value stays without being adopted
		require.True(t, allShow("coffee=4", "tea=3", "~/note=new"))
		viewers = append(viewers, f.reader(other, asFollower()))
		require.True(t, allShow("coffee=4", "tea=3", "~/note=new"), "a new reader sees the same")
	})
}
