package replica

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// crowd gives the node count new owners on the members topic, as a sync would.
func (n *node) crowd(t *testing.T, count int) {
	t.Helper()
	for range count {
		_, err := n.take(t, wire.Members, newAuthor(t).update(wire.Members))
		require.NoError(t, err)
	}
}

// opened makes the node admit all owners, as it does at its start.
func (n *node) opened(t *testing.T) {
	t.Helper()
	n.inLoop(t, func(tb *loop) { tb.holder.Admission.LimitArrivals(policy.ArrivalRate, wire.MaxOwners) })
}

func (n *node) owners(t *testing.T) (count int) {
	t.Helper()
	n.inLoop(t, func(tb *loop) { count = len(tb.view.Members().State.Items()) })
	return count
}

func TestNewOwnersAreAdmittedAtOnceAtStartAndRateLimitedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = policy.ArrivalBurst + 50
		c := newCluster(t)
		a, b := c.start(), c.start()
		c.connect(a, b)
		within(t, 5*time.Second, "both know each other", func() bool { return a.owners(t) == 2 && b.owners(t) == 2 })
		b.crowd(t, flood)
		require.Equal(t, flood+2, b.owners(t), "all at the start")
		within(t, 10*time.Second, "a has them too", func() bool { return a.owners(t) == flood+2 })

		time.Sleep(2 * policy.StartupPeriod)
		a.crowd(t, flood)
		late := a.owners(t) - 2 - flood
		require.LessOrEqual(t, late, policy.ArrivalBurst+policy.ArrivalRate)
		require.EqualValues(t, flood-late, a.count(CountDropped, "arrival_rate"))

		a.set(t, "color", "teal")
		within(t, 2*time.Second, "those who are there go on", func() bool { return b.get(t, "color") == "teal" })
		joiner := c.start()
		c.connect(joiner, a)
		within(t, 10*time.Second, "who starts takes in all at once", func() bool { return joiner.owners(t) >= a.owners(t)-1 })
	})
}

func TestRateLimitedOwnersAreFetchedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(withoutRumors()), c.start(withoutRumors())
		c.connect(a, b)
		time.Sleep(2 * policy.StartupPeriod)
		a.opened(t)
		a.crowd(t, policy.ArrivalBurst+20*policy.ArrivalRate)
		within(t, time.Minute, "b has all that a has", func() bool { return c.equal(a, b) })
	})
}

func TestTheStateOfNonMembersIsNotFetchedAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(withoutRumors()), c.start(withoutRumors())
		c.connect(a, b)
		member := newAuthor(t)
		_, err := a.take(t, wire.Members, member.update(wire.Members))
		require.NoError(t, err)
		a.crowd(t, 100) // they write nothing on main, so a hash on main could belong to any of them
		time.Sleep(2 * policy.StartupPeriod)
		a.opened(t)
		b.inLoop(t, func(tb *loop) { tb.holder.Admission.LimitArrivals(0, 0) })
		for range policy.ArrivalBurst + 1 {
			nonMember := newAuthor(t)
			nonMember.set(t, "~/k", strings.Repeat("x", 10_000))
			a.swallow(t, nonMember)
		}
		time.Sleep(30 * time.Second)
		before := b.syncBytes()
		time.Sleep(30 * time.Second) // later, the accusations against the silent members cause many more syncs
		require.Less(t, b.syncBytes()-before, 500_000, "a has 2.5 MB of them")

		member.set(t, "~/k", "late")
		a.swallow(t, member)
		within(t, 11*time.Second, "b has what a member writes first", func() bool { return b.holds(t, member) })
	})
}

func TestNewOwnersWaitForTheLoopBehindEstablishedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		var order []string
		n.inLoop(t, func(*loop) {
			for range cap(n.lowPriority) {
				n.lowPriority <- func(*loop) { order = append(order, "new") }
			}
			for range 3 {
				n.commands <- func(*loop) { order = append(order, "established") }
			}
		})
		synctest.Wait()
		require.Equal(t, []string{"established", "established", "established", "new"}, order[:4])
		require.Len(t, order, cap(n.lowPriority)+3)
	})
}

func TestAnOwnerIsEstablishedAfterHalfOfTheNodesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, old := c.start(), c.start()
		c.connect(a, old)
		require.True(t, a.established.has(old.host.ID()), "every peer is established before the first snapshot")
		time.Sleep(time.Minute)
		young := c.start()
		c.connect(a, young)
		within(t, 5*time.Second, "it is a member", func() bool { return a.status(t, young) == "alive" })
		require.True(t, a.established.has(old.host.ID()))
		within(t, 2*policy.MaintainEvery, "it is a new owner", func() bool { return !a.established.has(young.host.ID()) })
		time.Sleep(2 * time.Minute)
		within(t, 2*policy.MaintainEvery, "it is established", func() bool { return a.established.has(young.host.ID()) })
	})
}
