package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// makeReadOnly gives the members that role, and waits until all nodes know.
func (c *cluster) makeReadOnly(authority *node, members ...*node) {
	for _, m := range members {
		authority.grantAs(c.t, m, gossipstate.RoleReadOnly)
	}
	within(c.t, 20*time.Second, "all have the list", func() bool { return c.equal(c.nodes...) })
}

// commitUnchecked commits as a node that ignores the access list.
func (n *node) commitUnchecked(t *testing.T, topic string, mutations ...gossipstate.Mutation) {
	n.inLoop(t, func(tb *loop) {
		_, err := tb.holder.Commit(tb.view.Topic(topic), mutations, time.Now())
		require.NoError(t, err)
	})
}

func TestTheKeysOfAReadOnlyMemberAreIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(2)
		other, reader := members[0], members[1]
		a.set(t, "color", "teal")
		reader.set(t, "before", "kept")
		reader.set(t, "~/own", "hidden")
		within(t, 10*time.Second, "all have the keys", func() bool { return c.equal(c.nodes...) })
		c.makeReadOnly(a, reader)
		_, err := reader.topic(t).Set(t.Context(), "color", []byte("red"), WriteOptions{})
		require.ErrorContains(t, err, "read-only")

		reader.commitUnchecked(t, reader.topic(t).Name(),
			gossipstate.Mutation{Key: "color", Delete: true}, gossipstate.Mutation{Key: "new"}, gossipstate.Mutation{Key: "work/x"})
		keys := func(n *node) (all []string) {
			values, err := n.topic(t).List(t.Context(), ListOptions{})
			require.NoError(t, err)
			for _, v := range values {
				all = append(all, v.Key)
			}
			return all
		}
		time.Sleep(5 * time.Minute)
		require.True(t, c.equal(c.nodes...))
		require.Equal(t, []string{"before", "color"}, keys(other))
		impact, err := other.topic(t).GrantImpact(t.Context(), reader.host.ID())
		require.NoError(t, err)
		require.Equal(t, RuleImpact{Revealed: 3, Removed: 1}, impact)

		_, err = a.EditAccess(t.Context(), func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
			return list.Retire(by, reader.self, "")
		})
		require.NoError(t, err)
		late := c.start(underAuthorities(a.key))
		a.grant(t, late)
		late.reach(a)
		time.Sleep(time.Minute)
		for _, n := range []*node{a, other, late} {
			require.Equal(t, []string{"before", "color"}, keys(n), "a retirement adopts nothing that was ignored")
		}
	})
}

func TestReadOnlyMemberNeitherAdoptsKeysNorConfirmsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(2)
		writer, reader := members[0], members[1]
		c.makeReadOnly(a, reader)
		writer.set(t, "color", "teal")
		within(t, 5*time.Second, "the reader has the key", func() bool { return reader.get(t, "color") == "teal" })
		writer.crash()
		deadEverywhere(t, time.Minute, writer, a, reader)

		kept, err := reader.topic(t).TakeOver(t.Context(), writer.host.ID(), TakeoverOptions{Own: true, Unverified: true})
		require.NoError(t, err)
		require.Zero(t, kept.Adopted)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		seen, of, err := a.topic(t).WaitSeen(ctx, a.set(t, "size", "small").Value.Version, 1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, []int{0, 0}, []int{seen, of})
		require.Equal(t, "small", reader.get(t, "size"))
	})
}

func TestAccusationsByReadOnlyMembersAreIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(1 + liveness.MaxQuorum)
		victim, liars := members[0], members[1:]
		c.makeReadOnly(a, liars...)
		for range 20 {
			accusation := liveness.Accusation{Owner: victim.self, Refused: true}
			a.inLoop(t, func(tb *loop) {
				beat, _ := tb.view.Live.NewestBeat(victim.self)
				accusation.Last, _ = tb.view.Live.Proof(victim.self)
				accusation.Preimage = beat.Preimage
			})
			for _, liar := range liars {
				liar.commitUnchecked(t, gossipstate.Members, membership.SetAccusations([]liveness.Accusation{accusation})...)
			}
			time.Sleep(time.Second)
		}
		require.Zero(t, a.count(CountTransition, "suspect"))
	})
}

// The victim's only neighbours are read-only, and there are too few other members for a full quorum.
func TestACrashIsSeenAmongMostlyReadOnlyMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		key := newKey(t)
		// With so small a budget, relayed beats take long to become overdue, as in a large network.
		options := []nodeOption{underAuthorities(key), withConfig(func(cfg *Config) { cfg.Liveness.BeatBudget = 32 })}
		a := c.start(append(options, withKey(key))...)
		for range 19 {
			a.grant(t, c.start(options...))
		}
		for i, n := range c.nodes {
			n.reach(c.nodes[(i+1)%20])
			n.reach(c.nodes[(i+2)%20])
			time.Sleep(time.Second)
		}
		victim := c.nodes[10]
		c.makeReadOnly(a, append(append([]*node{}, c.nodes[2:10]...), c.nodes[11:]...)...)
		time.Sleep(10 * time.Second)
		require.False(t, a.member(t, victim).Neighbour || c.nodes[1].member(t, victim).Neighbour)
		victim.crash()
		t.Log(deadEverywhere(t, 30*time.Second, victim, c.nodes...))
	})
}
