package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// machine is a node with a disk that can be copied, put back and wiped.
type machine struct {
	*node
	c       *cluster
	dir     string
	store   *store.Store
	options []nodeOption
}

func (c *cluster) machine(options ...nodeOption) *machine {
	m := &machine{c: c, dir: c.t.TempDir(), options: append([]nodeOption{withKey(newKey(c.t)), withFirstSync(0)}, options...)}
	m.boot()
	return m
}

// boot starts the node, which is then connected to no peer.
func (m *machine) boot() {
	time.Sleep(time.Second) // generations of one second are ordered by chance
	m.store = openStore(m.c.t, m.dir)
	m.node = m.c.start(append(m.options, withStore(m.store))...)
	m.awaitReady(m.c.t)
}

// halt stops the node and returns its disk.
func (m *machine) halt() []byte {
	m.kill()
	require.NoError(m.c.t, m.store.Close())
	disk, err := os.ReadFile(filepath.Join(m.dir, "state.db"))
	require.NoError(m.c.t, err)
	return disk
}

// bootFrom restarts the node on another disk; nil is an empty one.
func (m *machine) bootFrom(disk []byte) {
	m.halt()
	require.NoError(m.c.t, os.WriteFile(filepath.Join(m.dir, "state.db"), disk, 0o600))
	m.boot()
}

func (m *machine) restart() (disk []byte) {
	disk = m.halt()
	m.boot()
	return disk
}

func (n *node) del(t *testing.T, keys ...string) {
	t.Helper()
	var mutations []gossipstate.Mutation
	for _, key := range keys {
		mutations = append(mutations, gossipstate.Mutation{Key: key, Delete: true})
	}
	_, err := n.topic(t).Write(t.Context(), mutations...)
	require.NoError(t, err)
}

// values are the live keys that the node reads.
func (n *node) values(t *testing.T) map[string]string {
	t.Helper()
	list, err := n.topic(t).List(t.Context(), ListOptions{})
	require.NoError(t, err)
	all := map[string]string{}
	for _, v := range list {
		all[v.Key] = string(v.Value)
	}
	return all
}

// changes collects what a watcher of the node sees from now on, as "key=value" or "-key".
func (n *node) changes(t *testing.T) func() []string {
	seen := make(chan string, 100)
	topic := n.topic(t)
	go func() {
		for e, err := range topic.Watch(t.Context(), "") {
			switch {
			case err != nil || e.Cause == "":
			case e.Kind == Deleted:
				seen <- "-" + e.New.Key
			case e.Kind == Put && string(e.Old.Value) != string(e.New.Value):
				seen <- e.New.Key + "=" + string(e.New.Value)
			}
		}
	}()
	synctest.Wait()
	return func() (all []string) {
		synctest.Wait()
		for len(seen) > 0 {
			all = append(all, <-seen)
		}
		return all
	}
}

func (c *cluster) agree(nodes ...*node) {
	c.t.Helper()
	within(c.t, 15*time.Second, "all agree", func() bool { return c.equal(nodes...) })
}

// lostWrites returns an owner, a disk of it from before some writes, and a peer that holds those.
func (c *cluster) lostWrites() (m *machine, old []byte, peer *node) {
	t := c.t
	m, peer = c.machine(), c.start()
	m.set(t, "limit", "10")
	m.set(t, "banned", "guest")
	m.set(t, "both", "old")
	old = m.restart()
	c.connect(peer, m.node)
	m.set(t, "limit", "99")
	m.del(t, "banned")
	m.set(t, "added", "later")
	m.set(t, "both", "lost")
	c.agree(m.node, peer)
	return m, old, peer
}

func TestANodeThatStartsAloneOnAnOldOrEmptyStoreUndoesNothing(t *testing.T) {
	for _, wiped := range []bool{false, true} {
		for _, restarts := range []int{0, 2, 20} {
			t.Run(fmt.Sprintf("wiped %t, %d restarts", wiped, restarts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					m, old, peer := c.lostWrites()
					seen := peer.changes(t)
					if wiped {
						old = nil
					}
					m.bootFrom(old)
					m.set(t, "both", "alone")
					m.set(t, "new", "alone")
					for range restarts {
						m.restart()
					}
					time.Sleep(3 * time.Minute)
					c.connect(peer, m.node)
					c.agree(m.node, peer)

					want := map[string]string{"limit": "99", "added": "later", "both": "lost", "new": "alone"}
					require.Equal(t, want, peer.values(t))
					require.Equal(t, []string{"new=alone"}, seen(), "not even for a moment was anything else changed")
					require.EqualValues(t, 3, m.count(CountRecovery, "restored"))
					m.restart()
					require.Equal(t, want, m.values(t), "the merge is on disk")
				})
			})
		}
	}
}

func TestOnlyAPlainWriteOfAnOwnKeyBeatsTheLostOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, peer := c.machine(), c.start()
		c.connect(m.node, peer)
		want := map[string]string{"~/set": "new", "~/txn": "new", "~/if": "old", "~/txn-if": "old", "shared": "old"}
		for key := range want {
			m.set(t, key, "older")
			m.set(t, key, "old")
		}
		c.agree(m.node, peer)

		m.bootFrom(nil)
		m.set(t, "~/set", "new")
		m.set(t, "shared", "new")
		_, err := m.topic(t).Set(t.Context(), "~/if", []byte("new"), WriteOptions{IfClock: new(gossipstate.Clock(0))})
		require.NoError(t, err)
		for key, conditions := range map[string][]Condition{"~/txn": nil, "~/txn-if": {{Key: "~/txn-if"}}} {
			_, err = m.topic(t).Transact(t.Context(), Txn{If: conditions, Set: []TxnSet{{Key: key, Value: []byte("new")}}})
			require.NoError(t, err)
		}
		c.connect(m.node, peer)
		c.agree(m.node, peer)
		for key, value := range want {
			got, err := peer.topic(t).Get(t.Context(), key, m.host.ID())
			require.NoError(t, err)
			require.Equal(t, value, string(got.Value), key)
		}
	})
}

func TestOwnKeysSurviveMoreRestartsThanALineageLists(t *testing.T) {
	for _, wiped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			m, holder, third := c.machine(), c.start(), c.start()
			c.connect(m.node, holder)
			m.set(t, "~/key", "x")
			c.agree(m.node, holder)
			if wiped {
				m.bootFrom(nil)
			} else {
				m.restart()
				m.force("main", gossipstate.Mutation{Key: "~/key", Delete: true})
			}
			m.set(t, "other", "x")
			m.force("main", gossipstate.Mutation{Key: "other", Delete: true})
			m.inLoop(t, func(l *loop) {
				collect := lifetime.Commit{Topic: "main", Purpose: lifetime.Collect, ForgetBefore: gossipstate.ForgetAll}
				assert.NoError(t, l.holder.CommitDecided(collect, time.Now()))
			})
			for range 18 {
				m.restart()
			}
			c.connect(m.node, third)
			c.agree(m.node, third)
			c.connect(holder, third)
			time.Sleep(10 * time.Second)
			c.connect(holder, m.node)
			c.agree(m.node, holder, third)
			_, err := third.topic(t).Get(t.Context(), "~/key", m.host.ID())
			require.Equal(t, wiped, err == nil, "the key stays unless it was deleted")
		})
	}
}

func TestOwnerRecoversAgainFromALaterPeerWithANewerCopy(t *testing.T) {
	for _, dials := range []string{"the holder", "the owner"} {
		t.Run(dials+" knows the other's address", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				m, old, early := c.lostWrites()
				late := c.start()
				m.restart() // without a connection to early
				c.connect(late, m.node)
				m.set(t, "limit", "100")
				m.del(t, "added")
				c.agree(m.node, late)
				seen := late.changes(t)

				m.bootFrom(old)
				m.set(t, "new", "alone")
				c.connect(early, m.node)
				c.agree(m.node, early)
				require.Equal(t, "99", m.get(t, "limit"))

				from, to := late, m.node
				if dials == "the owner" {
					from, to = to, from
				}
				from.host.Peerstore().ClearAddrs(to.host.ID())
				from.host.Peerstore().AddAddrs(to.host.ID(), to.host.Addrs(), time.Hour)
				c.connect(late, early) // it hears of the owner only through this peer
				within(t, 30*time.Second, "all agree", func() bool { return c.equal(m.node, early, late) })
				require.Equal(t, map[string]string{"limit": "100", "both": "lost", "new": "alone"}, early.values(t))
				require.Equal(t, []string{"new=alone"}, seen())
				c.settle()
				late.inLoop(t, func(tb *loop) { require.Empty(t, tb.view.Described(late.self, holder.KeyHolds)) })
				recovery, err := m.Recovery(t.Context())
				require.NoError(t, err)
				require.Zero(t, recovery)
			})
		})
	}
}

func TestAHolderThatCannotReachTheOwnerKeepsItsCopyAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, old, holder := c.lostWrites()
		m.bootFrom(old)
		between := c.start()
		c.connect(between, m.node)
		c.agree(between, m.node)
		c.connect(holder, between)
		time.Sleep(30 * time.Second)
		refused := holder.count(CountDropped, "diverged")
		time.Sleep(time.Minute)
		require.Equal(t, refused, holder.count(CountDropped, "diverged"), "the refused copy is not sent again in every sync")
		require.Equal(t, "99", holder.get(t, "limit"))
		recovery, err := m.Recovery(t.Context())
		require.NoError(t, err)
		require.Len(t, recovery.Holders, 1)
		require.Equal(t, holder.host.ID(), recovery.Holders[0])
	})
}

// A released node knows no lineage and replaces its copy with whatever newer one it is sent.
func TestAnOwnerSendsNothingToAPeerThatHoldsWhatItLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, old, other := c.lostWrites()
		lost := other.digest(t, "main", m.self)
		m.bootFrom(old)
		raw, asked := c.raw(), make(chan wire.Want, 100)
		raw.serve(m.node, func(s *rawStream) {
			if hello := s.receive().Hello; hello == nil || len(hello.Topics) > 0 {
				return
			}
			s.send(&wire.SyncFrame{Hello: &wire.SyncHello{}})
			asked <- s.receive().Wants.Wants[0]
		})
		c.dial(raw.host, m.host)
		s := raw.greeted(m.node)
		s.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main", Wants: []wire.Want{{Owner: m.self, Generation: lost.Generation, Version: lost.Version}}}})
		require.True(t, s.receive().Done, "no update comes first")
		require.Equal(t, wire.Want{Owner: m.self}, <-asked)

		// The peer completes a sync, but answers no fetch, like one that is over its rate limit.
		m.inLoop(t, func(tb *loop) { answerHello(t, tb, raw.id).Served() })
		published := m.published()
		m.set(t, "both", "alone")
		time.Sleep(holder.FetchHold - 2*time.Second)
		require.Equal(t, published, m.published(), "no rumor goes out while the lost state is missing")
		require.NotEmpty(t, asked, "the fetch is repeated")
		time.Sleep(4 * time.Second)
		require.Greater(t, m.published(), published, "a peer that never answers cannot hold rumors back for ever")
	})
}

func TestRumorsWaitForAConnectionAndBrieflyForTheFirstSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m := c.machine()
		time.Sleep(time.Second)
		published := m.published()
		raw := c.raw()
		raw.serve(m.node, func(*rawStream) {})
		m.set(t, "color", "red")
		time.Sleep(2*holder.RumorHold + time.Second/2)
		require.Equal(t, published, m.published(), "no rumor goes out without a connection")
		c.dial(raw.host, m.host)
		time.Sleep(holder.RumorHold - time.Second)
		require.Equal(t, published, m.published(), "no rumor goes out before a sync")
		time.Sleep(4 * time.Second)
		require.Greater(t, m.published(), published, "a peer that never syncs does not hold rumors back for long")
	})
}

func TestWaitingForPeersDoesNotCountACopyThatTheOwnerLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, _, holder := c.lostWrites()
		m.bootFrom(nil)
		began := time.Now()
		m.set(t, "both", "alone")
		w := m.set(t, "new", "alone")
		c.connect(holder, m.node)
		_, _, err := m.topic(t).WaitSeen(t.Context(), w.Value.Version, 1)
		require.NoError(t, err)
		require.Equal(t, "alone", holder.get(t, "new"))
		var beaten *BeatenError
		require.ErrorAs(t, m.topic(t).CheckEffect(t.Context(), Txn{Set: []TxnSet{{Key: "both", Value: []byte("alone")}}}, began), &beaten)
	})
}

// giveFuture gives peer the states that n would have signed next, and has lost by a revert.
func (n *node) giveFuture(t *testing.T, peer *node, mutations ...gossipstate.Mutation) {
	future := authorOf(t, n.key, "test")
	future.self.Generation, future.self.Lineage = n.digest(t, "main", n.self).Generation, true
	n.inLoop(t, func(tb *loop) {
		tt := tb.view.Topic("main")
		saved, err := wire.Verify(tt.Domain, tt.State.Updates(wire.Want{Owner: n.self}, wire.MaxFrame)[0])
		require.NoError(t, err)
		_, err = future.states["main"].Apply(&saved, n.self, time.Now())
		require.NoError(t, err)
	})
	for _, m := range mutations {
		future.write(t, "main", m)
	}
	outcome, err := peer.take(t, "main", future.update("main"))
	require.NoError(t, err)
	require.Equal(t, gossipstate.Applied, outcome)
}

func TestARevertedNodeLosesNothingAndIsNotConfirmedByItsLostWrites(t *testing.T) {
	for writes := 1; writes <= 3; writes++ { // its version is below, at and above that of the peer's copy
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			n, peer := c.start(), c.start()
			c.connect(peer, n)
			n.set(t, "limit", "10")
			c.agree(n, peer)
			c.partition(func(i int) int { return i })
			n.giveFuture(t, peer, gossipstate.Mutation{Key: "limit", Value: []byte("99")}, gossipstate.Mutation{Key: "added"})
			first := n.set(t, "status", "up")
			for range writes - 1 {
				n.set(t, "status", "up")
			}
			c.partition(nil)
			_, _, err := n.topic(t).WaitSeen(t.Context(), first.Value.Version, 1)
			require.NoError(t, err)
			require.Equal(t, "up", peer.get(t, "status"))
			within(t, 15*time.Second, "the node merges", func() bool { return n.Reverts() == 1 && c.equal(n, peer) })
			require.Equal(t, map[string]string{"limit": "99", "added": "", "status": "up"}, peer.values(t))
			within(t, 5*time.Second, "it is not flagged", func() bool { return !peer.equivocated(t, n.self) })
		})
	}
}

func TestAMergeThatDoesNotFitWaitsForRoomAndLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, holder := c.machine(), c.start()
		fill := func(prefix string) (keys []string) {
			for i := range 10 {
				keys = append(keys, fmt.Sprint(prefix, i))
				m.set(t, keys[i], string(make([]byte, 60_000)))
			}
			return keys
		}
		fill("before/")
		c.connect(holder, m.node)
		c.agree(m.node, holder)
		m.bootFrom(nil)
		alone := fill("alone/")
		c.connect(holder, m.node)
		time.Sleep(time.Minute)
		recovery, err := m.Recovery(t.Context())
		require.NoError(t, err)
		require.ErrorAs(t, recovery.Blocked, new(*gossipstate.QuotaError))
		require.Contains(t, holder.values(t), "before/9")

		m.del(t, alone[:5]...)
		c.agree(m.node, holder)
		require.Len(t, holder.values(t), 15)
		recovery, err = m.Recovery(t.Context())
		require.NoError(t, err)
		require.NoError(t, recovery.Blocked)
	})
}

func TestARestoredAuthorityUndoesNeitherGrantsNorRevocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		key := newKey(t)
		m := c.machine(withKey(key), func(s *nodeSetup) { underAuthorities(key)(s) })
		revoked, granted := c.start(underAuthorities(key)), c.start(underAuthorities(key))
		m.grant(t, revoked)
		old := m.restart()
		m.revoke(t, revoked)
		m.grant(t, granted)
		granted.reach(m.node)
		c.agree(m.node, granted)

		m.bootFrom(old)
		require.True(t, m.gate.Admits(revoked.host.ID()))
		granted.reach(m.node) // not a member according to the restored list
		c.agree(m.node, granted)
		for _, n := range []*node{m.node, granted} {
			require.True(t, n.gate.Admits(granted.host.ID()))
			require.False(t, n.gate.Admits(revoked.host.ID()))
		}
	})
}

func TestAnOrdinaryRestartNeedsNoRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		m, _, away := c.lostWrites()
		for i := range 3 {
			m.restart()
			m.set(t, "starts", fmt.Sprint(i))
		}
		version := m.digest(t, "main", m.self).Version
		c.connect(away, m.node)
		c.agree(m.node, away)
		require.Zero(t, away.count(CountDropped, "diverged"))
		require.Equal(t, version, m.digest(t, "main", m.self).Version, "nothing was merged")
		require.Empty(t, m.digest(t, "members", m.self).Lineage, "an idle node of an open network sends no lineage")
	})
}
