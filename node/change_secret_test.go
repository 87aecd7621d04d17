package node

// This file tests 'access new-secret' and 'access make-private' on whole nodes. Package gate has the random sequences.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// site is a machine that keeps its settings and its address across restarts.
type site struct {
	*running
	net internet
	ip  string
	cfg Config
}

// sites starts a network. configure may be nil.
func (i internet) sites(configure func(name string, cfg *Config), names ...string) (all []*site) {
	for k, name := range names {
		s := &site{net: i, ip: fmt.Sprintf("11.0.%d.1", k), cfg: i.config()}
		if s.cfg.Node.Name = name; k > 0 {
			s.cfg.Network.Bootstrap = []string{all[0].address()}
		}
		if configure != nil {
			configure(name, &s.cfg)
		}
		s.up()
		all = append(all, s)
	}
	synctest.Sleep(15 * time.Second)
	return all
}

func (s *site) up() { s.running = s.net.start(s.ip, s.cfg) }

func down(sites ...*site) {
	for _, s := range sites {
		require.NoError(s.net.t, s.stop())
	}
	synctest.Sleep(time.Second)
}

func (s *site) change(o replica.ChangeOptions, without ...*site) SecretChange {
	s.net.t.Helper()
	o.Without = convert(without, func(other *site) peer.ID { return other.info.ID })
	c, err := s.ChangeSecret(s.net.t.Context(), o)
	require.NoError(s.net.t, err)
	return c
}

// write sets the keys in pairs such as "a=1" on a topic, and deletes those such as "a=".
func (s *site) write(topic string, pairs ...string) {
	s.net.t.Helper()
	state, err := s.Replica().Topic(topic)
	require.NoError(s.net.t, err)
	for _, pair := range pairs {
		if key, value, _ := strings.Cut(pair, "="); value == "" {
			_, err = state.Delete(s.net.t.Context(), key, replica.WriteOptions{})
		} else {
			_, err = state.Set(s.net.t.Context(), key, []byte(value), replica.WriteOptions{})
		}
		require.NoError(s.net.t, err)
	}
	synctest.Sleep(2 * time.Second)
}

func (s *site) pairs(topic string) string {
	state, err := s.Replica().Topic(topic)
	require.NoError(s.net.t, err)
	values, err := state.List(s.net.t.Context(), replica.ListOptions{Prefix: "k"})
	require.NoError(s.net.t, err)
	return strings.Join(convert(values, func(v replica.Value) string { return v.Key + "=" + string(v.Value) }), " ")
}

func requirePairs(t *testing.T, topic, want string, sites ...*site) {
	t.Helper()
	for _, s := range sites {
		require.Equal(t, want, s.pairs(topic), "topic %s on %s", topic, s.info.Name)
	}
}

func (s *site) setAside() (text string) {
	files, err := filepath.Glob(filepath.Join(s.cfg.DataDir, storeFile+".set-aside-*"))
	require.NoError(s.net.t, err)
	for _, file := range files {
		content, err := os.ReadFile(file)
		require.NoError(s.net.t, err)
		text += string(content)
	}
	return text
}

// countDisturbances counts the keys that disappear on s, and the members other than gone that it suspects.
func (s *site) countDisturbances(gone peer.ID, count *atomic.Int32) {
	t := s.net.t
	events, transitions := s.topic(t).Watch(t.Context(), "k"), s.Replica().WatchMembers(t.Context())
	go func() {
		for e, err := range events {
			if err == nil && e.Kind == replica.Deleted {
				count.Add(1)
			}
		}
	}()
	go func() {
		for tr, err := range transitions {
			if err == nil && tr.ID != gone && tr.To != "alive" {
				count.Add(1)
			}
		}
	}()
}

func forBothChanges(t *testing.T, test func(*testing.T, internet, replica.ChangeOptions)) {
	t.Parallel()
	for name, o := range map[string]replica.ChangeOptions{"new-secret": {}, "make-private": {Private: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onInternet(t, func(t *testing.T, net internet) { test(t, net, o) })
		})
	}
}

func TestChangeEndsEveryOldWayInAndDisturbsNoMember(t *testing.T) {
	forBothChanges(t, func(t *testing.T, net internet, o replica.ChangeOptions) {
		all := net.sites(nil, strings.Fields("a b c d e f g h contractor")...)
		members, contractor := all[:8], all[8]
		address, link := all[0].address(), all[0].link(t)
		reader := net.start("13.0.0.1", net.linked(link))
		granted := net.start("13.0.1.1", net.config())
		_, err := all[1].Grant(t.Context(), granted.info.ID)
		require.NoError(t, err)
		contractor.write("main", "k1=report")
		reader.awaitValue(t, "k1", "report")
		var disturbances atomic.Int32
		for _, s := range members {
			s.countDisturbances(contractor.info.ID, &disturbances)
		}
		writing, stop := context.WithCancel(t.Context())
		go func() {
			for topic := contractor.topic(t); writing.Err() == nil; time.Sleep(20 * time.Millisecond) {
				_, _ = topic.Set(writing, "busy", []byte(time.Now().String()), replica.WriteOptions{})
			}
		}()

		c := all[7].change(o, contractor)
		stop()
		require.Len(t, c.Stay, 8)
		for _, m := range c.Stay {
			require.True(t, m.Followed, m.Name)
		}
		require.ElementsMatch(t, []peer.ID{reader.info.ID, granted.info.ID}, convert(c.CutOff, func(v Visitor) peer.ID { return v.ID }))
		contractor.write("main", "k1=", "k2=later")
		all[3].write("main", "k3=new")
		outsider := net.start("13.0.2.1", net.seeded(address))
		require.Error(t, granted.Join(t.Context(), all[1].plainAddress()))
		synctest.Sleep(20 * time.Second)
		requirePairs(t, "main", "k1=report k3=new", members...)
		require.Zero(t, disturbances.Load())
		for _, n := range []*running{contractor.running, reader, granted, outsider} {
			_, err := n.topic(t).Get(t.Context(), "k3", "")
			require.ErrorIs(t, err, replica.ErrNotFound)
		}
		for _, s := range members {
			for _, p := range s.gate.RefusedLately() {
				if p.ID == contractor.info.ID {
					require.True(t, p.Ended || p.Former.Revoked && p.Former.Name == "contractor", "no hint may advise to admit it")
				}
			}
		}
		newcomer := net.config(all[5].running)
		if o.Private {
			newcomer.Network.Invite = all[7].newInvite(t)
		}
		net.start("13.0.3.1", newcomer).awaitValue(t, "k1", "report")
	})
}

// withSide gives all but a the topic side, on which an overwritten value is withdrawn and a silent owner's keys are adopted soon.
func withSide(name string, cfg *Config) {
	cfg.State.TombstoneTTL, cfg.State.KeepAfter = time.Minute, 10*time.Second
	if name != "a" {
		cfg.Network.Topics = []string{"main", "side"}
	}
}

func TestLateMemberUndoesWhatAStrangerWroteAfterTheChange(t *testing.T) {
	forBothChanges(t, func(t *testing.T, net internet, o replica.ChangeOptions) {
		all := net.sites(withSide, "a", "late", "later", "contractor")
		a, late, later, contractor := all[0], all[1], all[2], all[3]
		contractor.write("main", "k0=report")
		a.write("main", "k1=a")
		for _, topic := range []string{"main", "side"} {
			late.write(topic, "k2=late", "k3=late")
			later.write(topic, "k4=later")
		}
		down(late, later)
		a.change(o, contractor)
		down(a)

		late.up()
		later.up()
		synctest.Sleep(30 * time.Second)
		for _, topic := range []string{"main", "side"} {
			contractor.write(topic, "k0=bad", "k1=bad", "k2=bad", "k3=", "k4=bad", "k5=bad")
			late.write(topic, "k6=unsent")
		}
		requirePairs(t, "side", "k0=bad k1=bad k2=bad k4=bad k5=bad k6=unsent", late, later)
		synctest.Sleep(2 * time.Minute) // they withdraw their values
		down(contractor)
		synctest.Sleep(time.Minute) // they adopt the contractor's
		down(late, later)

		a.up()
		late.up()
		synctest.Sleep(2 * time.Minute)
		requirePairs(t, "main", "k0=report k1=a k2=late k3=late k4=later k6=unsent", a, late)
		later.up()
		contractor.up()
		synctest.Sleep(2 * time.Minute)
		requirePairs(t, "main", "k0=report k1=a k2=late k3=late k4=later k6=unsent", a, late, later)
		requirePairs(t, "side", "k2=late k3=late k4=later k6=unsent", late, later)
		require.Contains(t, late.setAside(), `"key": "k5"`)
	})
}

func TestLateMemberKeepsEarlierWritesOnATopicThatOnlyItHolds(t *testing.T) {
	forBothChanges(t, func(t *testing.T, net internet, o replica.ChangeOptions) {
		all := net.sites(withSide, "a", "late", "contractor")
		a, late, contractor := all[0], all[1], all[2]
		contractor.write("side", "k1=report")
		down(late)
		a.change(o, contractor)
		down(contractor)
		late.up()
		requireTogether(t, a.running, late.running)
		synctest.Sleep(30 * time.Second)
		down(late)
		late.up()
		requirePairs(t, "side", "k1=report", late)
		require.Empty(t, late.setAside())
		status, err := late.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, o.Private, status.Mode() == ModePrivate)
	})
}

func TestKeyThatOnlyALateMemberHasAdoptedOutlastsItsPurge(t *testing.T) {
	forBothChanges(t, func(t *testing.T, net internet, o replica.ChangeOptions) {
		all := net.sites(nil, "a", "late", "contractor")
		a, late, contractor := all[0], all[1], all[2]
		contractor.write("main", "k1=report")
		down(contractor)
		for _, s := range []*site{late, a} {
			_, err := s.Replica().ForgetMember(t.Context(), contractor.info.ID, replica.ForgetOptions{KeepKeys: true})
			require.NoError(t, err)
			synctest.Sleep(5 * time.Second)
		}
		down(late)
		a.change(o, contractor)
		down(a)
		late.up()
		contractor.cfg.Network.Bootstrap = []string{late.address()}
		contractor.up()
		contractor.write("main", "k2=bad")
		late.awaitValue(t, "k2", "bad")
		a.up()
		synctest.Sleep(3 * time.Minute)
		requirePairs(t, "main", "k1=report", a, late)
	})
}

func TestInvitedMemberKeepsOnlyWhatItHadWhenTheNetworkWentPrivate(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		all := net.sites(withSide, "a", "late", "gone")
		a, late, gone := all[0], all[1], all[2]
		gone.write("side", "k1=gone")
		late.write("main", "k1=late")
		leaked := late.address()
		down(gone, late, a)
		a.cfg.Network.Private = true
		a.up()

		late.up()
		stranger := &site{net: net, ip: "13.0.0.1", cfg: net.seeded(leaked)}
		stranger.up()
		stranger.awaitValue(t, "k1", "late")
		stranger.write("main", "k1=bad", "k2=bad")
		late.write("main", "k3=unsent")
		synctest.Sleep(2 * time.Minute)
		down(stranger)
		synctest.Sleep(time.Minute)
		down(late)
		late.cfg.Network.Invite = a.newInvite(t)
		late.up()
		synctest.Sleep(time.Minute)
		requirePairs(t, "main", "k1=late k3=unsent", a, late)
		requirePairs(t, "side", "k1=gone", late)
	})
}

func TestChangeLosesNoKeyNearTheQuota(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := replica.DefaultConfig("main")
		cfg.Secret, cfg.LargeState = passphrase, false
		var replicas []*replica.Replica
		var topics []*replica.Topic
		fill := func(prefix string, keys int) {
			r, topic := net.embed(fmt.Sprintf("11.0.%d.1", len(replicas)), cfg)
			for _, other := range replicas[:min(len(replicas), 2)] {
				require.NoError(t, r.Host().Connect(t.Context(), *host.InfoFromHost(other.Host())))
			}
			replicas, topics = append(replicas, r), append(topics, topic)
			var txn replica.Txn
			for i := range keys {
				txn.Set = append(txn.Set, replica.TxnSet{Key: fmt.Sprint(prefix, i), Value: []byte("1")})
			}
			_, err := topic.Transact(t.Context(), txn)
			require.NoError(t, err)
			synctest.Sleep(10 * time.Second)
		}
		const keys = wire.MaxEntries - 100
		fill("a/", keys)
		fill("b/", keys)
		fill("contractor/", 1000)
		result, err := replicas[0].ChangeSecret(t.Context(), replica.ChangeOptions{Without: []peer.ID{replicas[2].Host().ID()}})
		require.NoError(t, err)
		require.Len(t, result.LeftOut, 1)
		requireReports := func(topic *replica.Topic) {
			values, err := topic.List(t.Context(), replica.ListOptions{Prefix: "contractor/"})
			require.NoError(t, err)
			require.Len(t, values, 1000)
		}
		synctest.Sleep(5 * time.Minute)
		requireReports(topics[0])
		requireReports(topics[1])

		_, err = topics[1].Transact(t.Context(), replica.Txn{Prune: "b/"})
		require.NoError(t, err)
		cfg.Secret = replicas[1].Secret()
		fill("newcomer/", 1)
		synctest.Sleep(time.Minute)
		requireReports(topics[3])
	})
}

func TestFleetRollsOutItsPassphraseBeforeDuringOrAfterTheChange(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		const next = "the second passphrase of the fleet"
		all := net.sites(func(_ string, cfg *Config) { cfg.Network.Secret = passphrase }, "before", "during", "after")
		before, during, after := all[0], all[1], all[2]
		leaked := before.address()
		down(before, during)
		before.cfg.Network.Secret, during.cfg.Network.Secret = next, next
		before.up()
		requireTogether(t, before.running, after.running)
		require.Equal(t, CheckFail, before.check(t, "secret").Status)
		before.requireProblem(t, codeSecretIgnored, "new-secret")
		requireApart(t, before.running, net.start("13.0.0.1", net.seeded(leaked)))

		require.True(t, after.change(replica.ChangeOptions{Secret: next}).Changed)
		require.False(t, before.change(replica.ChangeOptions{Secret: next}).Changed)
		_, err := after.ChangeSecret(t.Context(), replica.ChangeOptions{Secret: passphrase})
		requireCode(t, err, codeCannotChange, ExitConflict)
		down(after)
		during.up()
		after.up()
		fresh := net.seeded(during.plainAddress())
		fresh.Network.Secret = next
		for _, n := range []*running{during.running, after.running, net.start("13.0.1.1", fresh)} {
			requireTogether(t, before.running, n)
			require.False(t, n.gate.IgnoresSecret())
		}
	})
}

func TestRivalChangesEndOnlyWhenTheCommandIsRepeated(t *testing.T) {
	forBothChanges(t, func(t *testing.T, net internet, o replica.ChangeOptions) {
		all := net.sites(nil, "a", "b", "x", "y")
		a, b, x, y := all[0], all[1], all[2], all[3]
		down(b, x, y)
		a.change(o, x)
		down(a)
		b.up()
		synctest.Sleep(time.Minute)
		b.change(replica.ChangeOptions{}, y)
		a.up()
		requireApart(t, a.running, b.running)
		a.requireProblem(t, codeSecretRivals, "p2pnode access ")
		b.requireProblem(t, codeSecretRivals, "p2pnode access ")

		require.Len(t, a.change(o).Stay, 2)
		x.up()
		y.up()
		synctest.Sleep(time.Minute)
		requireTogether(t, a.running, b.running)
		require.Empty(t, append(a.gate.Rivals(), b.gate.Rivals()...))
		a.write("main", "k1=new")
		x.write("main", "k2=bad")
		y.write("main", "k3=bad")
		requirePairs(t, "main", "k1=new", a, b)
		require.NotContains(t, x.pairs("main")+y.pairs("main"), "k1")
	})
}

func TestNetworkThatWasOpenStaysOpenUntilItsSecretChanges(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		all := net.sites(func(name string, cfg *Config) { cfg.Network.Open = name == "open" }, "a", "open")
		a, open := all[0], all[1]
		_, err := a.ChangeSecret(t.Context(), replica.ChangeOptions{})
		require.ErrorContains(t, err, `"open" (`+open.info.ID.String()+") is open")
		down(a, open)
		open.cfg.Network.Open = false
		a.up()
		open.up()
		newcomer := net.start("13.0.0.1", net.config(a.running))
		requireMode := func(want Mode) {
			synctest.Sleep(30 * time.Second)
			for _, n := range []*running{a.running, open.running, newcomer} {
				status, err := n.Status(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, status.Mode())
			}
		}
		requireMode(ModeOpen)
		a.change(replica.ChangeOptions{})
		requireMode(ModeUnlisted)
		down(a)
		a.up()
		requireMode(ModeUnlisted)
		require.False(t, a.isOpen())
	})
}

func TestNodeThatHasLostItsStoreChangesNothing(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		all := net.sites(nil, "a", "b")
		down(all...)
		require.NoError(t, os.Remove(filepath.Join(all[1].cfg.DataDir, storeFile)))
		all[1].up()
		synctest.Sleep(time.Minute)
		_, err := all[1].ChangeSecret(t.Context(), replica.ChangeOptions{})
		require.ErrorContains(t, err, "may not know all members")
	})
}

func TestAuthorityByAChangeRunsNoProgramUntilItIsConfigured(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		all := net.sites(nil, "a", "worker")
		a, worker := all[0], all[1]
		a.change(replica.ChangeOptions{Private: true})
		authority, err := replica.OwnerOf(a.info.ID)
		require.NoError(t, err)
		for _, configure := range []func(*NetworkConfig){
			func(*NetworkConfig) {},
			func(c *NetworkConfig) { c.Authorities = []string{a.info.ID.String()} },
		} {
			down(worker)
			configure(&worker.cfg.Network)
			worker.up()
			requireTogether(t, a.running, worker.running)
			isNamed := len(worker.cfg.Network.Authorities) > 0
			require.Equal(t, []gossipstate.ID{authority}, worker.gate.Authorities())
			require.Equal(t, isNamed, worker.gate.Submits(authority))
			require.Equal(t, isNamed, worker.running.cfg.trustsMembers())
		}
	})
}
