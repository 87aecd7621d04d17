package replica

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// P2PNODE_TEST_AWAY is for how long one node is cut off meanwhile: 23h takes half a minute. After a day it would forget by itself.
func TestForgettingReachesAllAndLasts(t *testing.T) {
	apart, err := time.ParseDuration(cmp.Or(os.Getenv("P2PNODE_TEST_AWAY"), "10m"))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(3)
		b, away, gone := members[0], members[1], members[2]
		c.connect(b, gone)
		c.connect(b, away)
		gone.set(t, "color", "red")
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		_, err := a.Forget(t.Context(), gone.host.ID())
		require.ErrorIs(t, err, ErrAlive)
		gone.crash()
		c.partition(func(index int) int {
			if index == away.index {
				return 1
			}
			return 0
		})
		within(t, time.Minute, "it is dead", func() bool { return a.status(t, gone) == "dead" && b.status(t, gone) == "dead" })

		_, err = b.Forget(t.Context(), gone.host.ID())
		require.ErrorIs(t, err, ErrNoAuthority)
		for _, want := range []bool{true, false, false} { // it is safe to repeat
			changed, err := a.Forget(t.Context(), gone.host.ID())
			require.NoError(t, err)
			require.Equal(t, want, changed)
		}
		within(t, 10*time.Second, "all others forget it", func() bool {
			return a.status(t, gone)+b.status(t, gone) == "" && a.get(t, "color")+b.get(t, "color") == ""
		})
		time.Sleep(apart)
		require.Equal(t, "red", away.get(t, "color"))
		c.partition(nil)
		away.reach(a)
		away.reach(b)
		within(t, 30*time.Second, "who was away forgets it, and does not bring it back", func() bool {
			return c.equal(a, b, away) && away.get(t, "color")+a.get(t, "color") == ""
		})

		back := c.start(withKey(gone.key), underAuthorities(a.key))
		back.reach(a)
		back.set(t, "shape", "round")
		within(t, 30*time.Second, "it is back once it starts anew", func() bool { return c.equal(a, b, away, back) && b.get(t, "shape") == "round" })
	})
}

func TestInAnOpenNetworkForgettingIsLocal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, gone := c.start(), c.start(), c.start()
		c.connect(b, a)
		c.connect(gone, a)
		within(t, 10*time.Second, "all agree", func() bool { return c.equal(a, b, gone) })
		gone.crash()
		within(t, time.Minute, "it is dead", func() bool { return a.status(t, gone) == "dead" && b.status(t, gone) == "dead" })
		for _, want := range []bool{true, false} {
			changed, err := a.Forget(t.Context(), gone.host.ID())
			require.NoError(t, err)
			require.Equal(t, want, changed)
		}
		time.Sleep(time.Minute)
		require.Empty(t, a.status(t, gone))
		require.Equal(t, "dead", b.status(t, gone))
		_, err := a.Forget(t.Context(), c.raw().host.ID())
		require.ErrorIs(t, err, ErrNotFound)
		_, err = a.EditAccess(t.Context(), nil)
		require.ErrorIs(t, err, ErrOpenNetwork)
	})
}

// Had it published an empty list, that would have revoked everybody.
func TestAnAuthorityWithoutItsStorePublishesNothingUntilItHasItsListBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(2)
		b, other := members[0], members[1]
		c.connect(b, other)
		a.kill()
		lost := withConfig(func(cfg *Config) { cfg.AwaitList = true })
		again := c.start(withKey(a.key), underAuthorities(a.key), lost)
		time.Sleep(5 * time.Minute)
		select {
		case <-again.Ready():
			t.Fatal("it has published")
		default:
		}
		require.Equal(t, "dead", b.status(t, a))
		b.reach(again)
		again.awaitReady(t)
		within(t, 10*time.Second, "all is as it was", func() bool { return c.equal(again, b, other) && b.status(t, again) == "alive" })
		list, err := again.Access(t.Context())
		require.NoError(t, err)
		require.Len(t, list.Rules, 3)
	})
}

func TestAnAuthorityTakesItsListFromABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(1)
		b := members[0]
		b.set(t, "color", "teal")
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, b) })
		var own, others []*Snapshot
		backup := b.export(t, ExportOptions{})
		require.Equal(t, a.host.ID(), backup[0].Owner(), "with its list it takes all the rest")
		for _, s := range backup {
			if s.Topic() == "members" && s.Owner() == a.host.ID() {
				own = append(own, s)
			} else {
				others = append(others, s)
			}
		}
		require.Len(t, own, 1)
		require.Len(t, others, 2)
		a.kill()
		b.kill()
		again := c.start(withKey(a.key), underAuthorities(a.key), withStore(openStore(t, t.TempDir())), withConfig(func(cfg *Config) { cfg.AwaitList = true }))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err := again.Import(true).Add(ctx, others[0])
		require.ErrorContains(t, err, "has lost its access list")
		require.Equal(t, []ImportResult{ImportRefused, ImportApplied, ImportRefused}, again.load(t, []*Snapshot{others[0], own[0], others[1]}, true))
		select {
		case <-again.Ready():
			t.Fatal("a dry run changes nothing")
		default:
		}
		require.Equal(t, []ImportResult{ImportRefused, ImportApplied, ImportApplied, ImportApplied},
			again.load(t, []*Snapshot{others[0], own[0], others[0], others[1]}, false))
		again.awaitReady(t)
		require.Equal(t, "teal", again.get(t, "color"))
		back := c.start(withKey(b.key), underAuthorities(a.key))
		back.reach(again)
		within(t, 15*time.Second, "whom it had granted takes part", func() bool { return c.equal(again, back) && again.status(t, back) == "alive" })
	})
}

// Only the one that the configuration names is known by it; the list of the other is known by the list of that one.
func TestTheListOfAnAuthorityLongSilentCountsAfterARestart(t *testing.T) {
	for _, silent := range []time.Duration{13 * time.Hour, 25 * time.Hour} {
		synctest.Test(t, func(t *testing.T) { // the nodes of the first do not live through the hours of the second
			c := newCluster(t)
			first, members := c.admitted(2)
			second, n := members[0], members[1]
			c.connect(second, n)
			first.grantAs(t, second, gossipstate.RoleAuthority)
			within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
			first.kill()
			late := c.start(underAuthorities(first.key))
			second.grant(t, late)
			late.reach(n)
			late.set(t, "color", "teal")
			within(t, 15*time.Second, "who came late takes part", func() bool { return n.get(t, "color") == "teal" })
			dir := t.TempDir()
			st := openStore(t, dir)
			n.kill()
			n = c.start(withKey(n.key), withStore(st), underAuthorities(first.key))
			n.reach(late)
			within(t, 15*time.Second, "it has all on disk", func() bool { return c.equal(n, late) })
			second.kill()
			late.kill()
			n.kill()
			time.Sleep(silent)
			n = c.start(withKey(n.key), withStore(st), underAuthorities(first.key), withFirstSync(0))
			late = c.start(withKey(late.key), underAuthorities(first.key))
			late.reach(n)
			within(t, 15*time.Second, "who came late still takes part", func() bool { return n.status(t, late) == "alive" })
		})
	}
}

// Members restart one by one with another authority in their configuration while all write.
func TestAnAuthorityIsReplacedUnderLoadAndNoUpdateIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old, members := c.admitted(4)
		next := members[0]
		for _, m := range members[1:] {
			c.connect(next, m)
		}
		old.grantAs(t, next, gossipstate.RoleAuthority)
		within(t, 5*time.Second, "its own list says all", func() (all bool) {
			next.inLoop(t, func(tb *loop) { all = tb.members().state.Access([]gossipstate.ID{next.self}).Member(members[3].self) })
			return all
		})
		written := 0
		write := func() {
			for _, n := range members {
				n.set(t, fmt.Sprintf("~/%d", written), "x")
				written++
			}
		}
		for i := range members {
			write()
			within(t, 5*time.Second, "its neighbours have what it said", func() bool { return c.equal(members...) })
			members[i].kill()
			members[i] = c.start(withKey(members[i].key), underAuthorities(next.key))
			for j := range members {
				if j != i {
					members[i].reach(members[j])
				}
			}
			members[i].awaitReady(t)
			write()
		}
		next = members[0]
		write()
		next.revoke(t, old)
		within(t, 5*time.Second, "the old one is cut off", func() bool {
			for _, m := range members {
				if m.connected(old) {
					return false
				}
			}
			return true
		})
		write()
		within(t, 15*time.Second, "all agree", func() bool { return c.equal(members...) })
		values, err := members[3].topic(t).List(t.Context(), ListOptions{Prefix: "~/"})
		require.NoError(t, err)
		require.Len(t, values, written)
	})
}
