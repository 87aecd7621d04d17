package replica

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// underAuthorities configures the owners of these keys as authorities.
func underAuthorities(keys ...crypto.PrivKey) nodeOption {
	return withConfig(func(cfg *Config) {
		var ids []peer.ID
		for _, key := range keys {
			id, err := peer.IDFromPrivateKey(key)
			if err != nil {
				panic(err)
			}
			ids = append(ids, id)
		}
		gate, err := NewGate(ids...)
		if err != nil {
			panic(err)
		}
		cfg.Gate = gate
	})
}

// reach dials from n to other, ignoring whether their gates allow it.
func (n *node) reach(other *node) {
	_ = n.host.Connect(context.Background(), peer.AddrInfo{ID: other.host.ID(), Addrs: other.host.Addrs()})
}

func (n *node) connected(to *node) bool {
	return n.host.Network().Connectedness(to.host.ID()) == network.Connected
}

func (n *node) grant(t *testing.T, others ...*node) {
	t.Helper()
	for _, other := range others {
		n.grantAs(t, other, gossipstate.RoleMember)
	}
}

func (n *node) grantAs(t *testing.T, other *node, role gossipstate.Role) {
	t.Helper()
	_, err := n.EditAccess(t.Context(), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return a.Grant(other.self, role), nil
	})
	require.NoError(t, err)
}

func (n *node) revoke(t *testing.T, other *node) {
	t.Helper()
	changed, err := n.EditAccess(t.Context(), func(a *gossipstate.Access, self gossipstate.ID) ([]gossipstate.Mutation, error) {
		return a.Revoke(self, other.self)
	})
	require.NoError(t, err)
	require.True(t, changed)
}

// awaitReady waits until the node has published its first digest.
func (n *node) awaitReady(t *testing.T) {
	t.Helper()
	within(t, 10*time.Second, "the node is ready", func() bool {
		select {
		case <-n.Ready():
			return true
		default:
			return false
		}
	})
}

// admitted starts an authority and the given number of granted members, all connected to the authority.
func (c *cluster) admitted(others int) (authority *node, members []*node) {
	c.t.Helper()
	key := newKey(c.t)
	authority = c.start(withKey(key), underAuthorities(key))
	authority.awaitReady(c.t)
	for range others {
		m := c.start(underAuthorities(key))
		authority.grant(c.t, m)
		members = append(members, m)
		m.reach(authority)
	}
	for _, m := range members {
		within(c.t, 15*time.Second, "members agree", func() bool { return c.equal(authority, m) })
	}
	return authority, members
}

func TestAGrantWaitsUntilTheAuthorityHasPublishedItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		key := newKey(t)
		a := c.start(withKey(key), underAuthorities(key), withFirstSync(5*time.Second)) // there is no peer to sync with
		other := c.start(underAuthorities(key))
		a.grant(t, other)
		other.reach(a)
		within(t, 15*time.Second, "it takes part", func() bool { return c.equal(a, other) })
	})
}

func TestOnlyGrantedNodesCanJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(2)
		b, other := members[0], members[1]
		c.connect(b, other)
		stranger := c.start(underAuthorities(a.key))
		stranger.set(t, "color", "red")
		b.set(t, "color", "teal")
		stranger.reach(a)
		stranger.reach(b)
		within(t, 5*time.Second, "the stranger is turned away", func() bool { return !a.connected(stranger) && !b.connected(stranger) })
		require.NotZero(t, a.count(CountAccess, "not_member"))
		synctest.Wait()
		list, err := stranger.Access(t.Context())
		require.NoError(t, err)
		require.False(t, list.Held)
		require.True(t, list.Refused)
		require.Zero(t, stranger.digest(t, "members", a.self), "it does not see the authority's tags")
		require.Equal(t, stranger.host.ID(), a.gate.RefusedLately()[0].ID)
		require.Empty(t, list.Role)
		for _, n := range []*node{a, b, other} {
			require.Equal(t, "teal", n.get(t, "color"))
			require.Empty(t, n.status(t, stranger))
			require.Zero(t, n.digest(t, "main", stranger.self))
		}
		a.grant(t, stranger)
		within(t, 10*time.Second, "it is let in, and dialled", func() bool { return c.equal(a, b, other, stranger) })
		require.Equal(t, "alive", b.status(t, stranger))
	})
}

func TestARevokedNodeIsCutOffAndComesBackWithANewGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(3)
		b, other, bad := members[0], members[1], members[2]
		c.connect(b, other)
		c.connect(b, bad)
		c.connect(other, bad)
		bad.set(t, "color", "red")
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })

		a.revoke(t, bad)
		within(t, 5*time.Second, "it is cut off everywhere", func() bool {
			return !a.connected(bad) && !b.connected(bad) && !other.connected(bad)
		})
		for _, n := range []*node{a, b, other} {
			require.Empty(t, n.get(t, "color"))
			require.Empty(t, n.status(t, bad))
		}
		require.True(t, c.equal(a, b, other))
		bad.reach(b)
		bad.set(t, "color", "green")
		time.Sleep(time.Minute)
		require.Empty(t, b.get(t, "color"))
		require.False(t, b.connected(bad))

		a.grant(t, bad)
		within(t, 15*time.Second, "a new grant has it back", func() bool { return c.equal(c.nodes...) && other.get(t, "color") == "green" })
	})
}

func TestRevokedNodeThatReconnectsBeforeItsDisconnectIsNoticedIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(3)
		b, other, bad := members[0], members[1], members[2]
		c.connect(b, bad)
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })

		// b's host is busy: its events wait for this subscriber, and then report only the latest state.
		events, err := b.host.EventBus().Subscribe(new(event.EvtPeerConnectednessChanged), eventbus.BufSize(0))
		require.NoError(t, err)
		c.connect(b, other)
		bad.host.Network().Notify(&network.NotifyBundle{DisconnectedF: func(_ network.Network, conn network.Conn) {
			if conn.RemotePeer() == b.host.ID() && b.count(CountAccess, "revoked") == 1 && b.count(CountAccess, "not_member") == 0 {
				go bad.reach(b)
			}
		}})
		a.revoke(t, bad)
		within(t, 5*time.Second, "it is cut off, and back", func() bool { return b.count(CountAccess, "revoked") == 1 && b.connected(bad) })
		require.NoError(t, events.Close())
		within(t, 5*time.Second, "it is turned away", func() bool { return !b.connected(bad) && !bad.connected(b) })
		synctest.Wait()
		list, err := bad.Access(t.Context())
		require.NoError(t, err)
		require.Empty(t, list.Role, "it was told that it is no member")

		bad.reach(b)
		within(t, time.Second, "it need not be told again", func() bool { return !b.connected(bad) && b.count(CountAccess, "told") > 0 })
	})
}

func TestOnlyListedWritersSetASharedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(2)
		b, other := members[0], members[1]
		other.set(t, "app/color", "red")
		other.set(t, "shape", "round")
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		_, err := a.EditAccess(t.Context(), func(l *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return l.AllowWrite(b.self, "app/"), nil
		})
		require.NoError(t, err)
		within(t, 5*time.Second, "what others wrote is not seen", func() bool {
			return a.get(t, "app/color") == "" && b.get(t, "app/color") == "" && other.get(t, "app/color") == ""
		})
		require.Equal(t, "round", b.get(t, "shape"))

		var refused *NotAllowedError
		_, err = other.topic(t).Set(t.Context(), "app/color", []byte("green"), WriteOptions{})
		require.ErrorAs(t, err, &refused)
		require.Equal(t, []peer.ID{b.host.ID()}, refused.Writers)
		// A write that breaks the rule wins on no node and is not forwarded.
		other.inLoop(t, func(tb *loop) {
			_, err := tb.holder.Commit(tb.view.Topic("main"), []gossipstate.Mutation{{Key: "app/color", Value: []byte("black"), Clock: 99}}, time.Now())
			require.NoError(t, err)
		})
		within(t, 5*time.Second, "its rumor is refused", func() bool {
			return a.count(CountDropped, "not_allowed") > 0 && c.equal(c.nodes...)
		})
		b.set(t, "app/color", "teal")
		within(t, 5*time.Second, "all agree", func() bool {
			return c.equal(c.nodes...) && a.get(t, "app/color") == "teal" && other.get(t, "app/color") == "teal"
		})

		_, err = a.EditAccess(t.Context(), func(l *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return l.AllowWrite(other.self, "app/"), nil
		})
		require.NoError(t, err)
		within(t, 5*time.Second, "what the other one wrote before counts again", func() bool {
			for _, n := range c.nodes {
				allowed := false
				n.inLoop(t, func(tb *loop) { allowed = tb.view.Access().Writers().Allow(other.self, "app/color") })
				if !allowed {
					return false
				}
			}
			return c.equal(c.nodes...)
		})
		for _, n := range c.nodes {
			require.Equal(t, "teal", n.get(t, "app/color"), "and beats nothing that was written since")
		}
	})
}

// P2PNODE_TEST_AWAY sets how long one node is partitioned: 23h takes half a minute. After a day it would forget the owner anyway.
func TestForgettingAMemberAppliesOnAllNodesAndPersists(t *testing.T) {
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
		within(t, 30*time.Second, "it is back once it restarts", func() bool { return c.equal(a, b, away, back) && b.get(t, "shape") == "round" })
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

// Publishing an empty list would have revoked every member.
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

// The configuration names only one authority. That authority's list names the other.
func TestTheListOfAnAuthorityLongSilentCountsAfterARestart(t *testing.T) {
	for _, silent := range []time.Duration{13 * time.Hour, 25 * time.Hour} {
		synctest.Test(t, func(t *testing.T) { // so that the nodes of the first case need not run through the hours of the second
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

func TestNewAuthorityCopiesTheListWithItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, members := newCluster(t).admitted(2)
		next := members[0]
		old.grantAs(t, next, gossipstate.RoleAuthority)
		copied := false
		within(t, 10*time.Second, "the grant arrives", func() (granted bool) {
			next.inLoop(t, func(tb *loop) {
				granted = tb.view.Access().Authority(next.self)
				copied = tb.view.Members().State.Access([]gossipstate.ID{next.self}).Member(members[1].self)
			})
			return granted
		})
		require.True(t, copied, "a restart as the only authority would drop all members")
	})
}

func TestAuthorityGrantedBeforeItsStartCopiesTheListWhenReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old, members := c.admitted(1)
		next := c.start(underAuthorities(old.key), withFirstSync(time.Minute))
		old.grantAs(t, next, gossipstate.RoleAuthority)
		next.reach(old)
		<-next.Ready()
		copied := false
		next.inLoop(t, func(tb *loop) {
			copied = tb.view.Members().State.Access([]gossipstate.ID{next.self}).Member(members[0].self)
		})
		require.True(t, copied, "a restart as the only authority would drop all members")
	})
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
			next.inLoop(t, func(tb *loop) {
				all = tb.view.Members().State.Access([]gossipstate.ID{next.self}).Member(members[3].self)
			})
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
