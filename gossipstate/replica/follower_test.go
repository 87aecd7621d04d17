package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestFollowerReceivesAllStateAndPublishesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start()
		a.set(t, "before", "it came")
		follower := c.start(asFollower())
		c.line(a, b, follower)
		<-follower.Ready()
		within(t, 5*time.Second, "it has what was there", func() bool { return follower.get(t, "before") == "it came" })
		time.Sleep(3 * time.Second) // let the gossipsub mesh form
		a.set(t, "after", "by rumor")
		within(t, 200*time.Millisecond, "it has what is new", func() bool { return follower.get(t, "after") == "by rumor" })
		require.NotZero(t, follower.count(CountApplied, "rumor"))
		time.Sleep(10 * time.Minute)
		require.True(t, c.equal(a, b, follower))
		for _, n := range []*node{a, b} {
			members, err := n.Members(t.Context())
			require.NoError(t, err)
			require.Len(t, members, 2, "a follower is no member")
			for _, m := range members {
				require.Equal(t, "alive", m.Status)
			}
			require.Zero(t, n.digest(t, "members", follower.self))
			n.inLoop(t, func(tb *loop) {
				require.Zero(t, tb.view.Peers.Neighbours(func(p *policy.Peer) bool { return !p.TakesBeats }))
			})
		}
		require.Zero(t, follower.published())
		require.Zero(t, follower.count(CountBeatBytes, "out")+follower.count(CountBeat, "refused"))
		require.Zero(t, follower.count(CountTransition, "suspect")+follower.count(CountTransition, "dead"), "it judges nobody")
		_, err := follower.topic(t).Set(t.Context(), "k", nil, WriteOptions{})
		require.ErrorIs(t, err, ErrStopped, "not even from inside")
	})
}

// Without rumors, a follower receives state by anti-entropy and passes it on the same way.
func TestFollowerReceivesAndForwardsStateBySyncAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.start(withoutRumors())
		follower := c.start(withoutRumors(), asFollower())
		b := c.start(withoutRumors())
		c.line(a, follower, b)
		a.set(t, "color", "teal")
		within(t, 30*time.Second, "it comes through the follower", func() bool { return b.get(t, "color") == "teal" })
		a.set(t, "color", "red")
		within(t, 30*time.Second, "and so does what is new", func() bool { return b.get(t, "color") == "red" && c.equal(a, follower, b) })
	})
}

func TestAFollowerKeepsAnOwnerAsLongAsItSigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const forgetAfter = 2 * time.Hour
		c := newOpenCluster(t)
		p := c.raw()
		p.set(t, "gone", "soon")
		follower := c.start(asFollower(), withConfig(func(cfg *Config) { cfg.Liveness.ForgetAfter = forgetAfter }))
		follower.inLoop(t, func(tb *loop) {
			for _, topic := range []string{"members", "main"} {
				v, err := wire.Verify(tb.topics[topic].Domain, p.update(topic))
				require.NoError(t, err)
				_, _, err = tb.holder.Receive(tb.view.Topic(topic), &v, holder.Arrival{From: gossipstate.ID{1}, Cause: holder.CauseSync}, time.Now())
				require.NoError(t, err)
			}
		})
		time.Sleep(forgetAfter - 2*time.Minute)
		require.Equal(t, "soon", follower.get(t, "gone"))
		p.write(t, "members")
		follower.inLoop(t, func(tb *loop) {
			v, err := wire.Verify(tb.view.Members().Domain, p.update("members"))
			require.NoError(t, err)
			_, _, err = tb.holder.Receive(tb.view.Members(), &v, holder.Arrival{From: gossipstate.ID{1}, Cause: holder.CauseSync}, time.Now())
			require.NoError(t, err)
		})
		time.Sleep(forgetAfter - 2*time.Minute)
		require.Equal(t, "soon", follower.get(t, "gone"), "it has signed since")
		within(t, 5*time.Minute, "the silent owner is forgotten", func() bool { return follower.get(t, "gone") == "" })
		require.Zero(t, follower.digest(t, "members", p.id))
	})
}

// A beat chain lasts longer than a short ForgetAfter, and an idle owner signs nothing until the chain ends.
func TestAFollowerKeepsAnOwnerThatOnlyBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, follower := c.start(briefly()), c.start(asFollower(), briefly())
		c.connect(follower, writer)
		writer.set(t, "color", "teal")
		within(t, 10*time.Second, "the follower has it", func() bool { return follower.get(t, "color") == "teal" })
		time.Sleep(time.Hour)
		require.Equal(t, "teal", follower.get(t, "color"))
		require.Zero(t, follower.count(CountForget, "forgotten"))
	})
}

func TestAFollowerKnowsWhenAQuietMemberWasLastAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowly := withConfig(func(cfg *Config) { cfg.Liveness.BeatInterval = 5 * time.Second })
		c := newCluster(t)
		near, far, follower := c.start(slowly), c.start(slowly), c.start(asFollower())
		c.line(follower, near, far)
		heard := func() (at time.Time) {
			follower.inLoop(t, func(tb *loop) { at = tb.view.Live.Heard(far.self) })
			return at
		}
		time.Sleep(holder.BeatPollEvery / 2)
		dropped := follower.count(CountDropped, "stale")
		time.Sleep(2 * holder.BeatPollEvery)
		require.Equal(t, dropped, follower.count(CountDropped, "stale"), "an answer is no drop")
		require.Less(t, time.Since(heard()), holder.BeatPollEvery, "though it has signed nothing")
		far.kill()
		died := time.Now()
		time.Sleep(2 * holder.BeatPollEvery)
		require.WithinDuration(t, died, heard(), 10*time.Second, "its last beat counts from when it was, not from when it was told")
	})
}

func TestAFollowerLeavesTheHostAsItWas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer := c.start(withConfig(func(cfg *Config) { cfg.Topics = []string{"main", "extra"} }))
		app := c.app()
		c.dial(app.host, writer.host)
		time.Sleep(time.Second) // let identify finish
		protocols := app.host.Mux().Protocols()
		cfg := DefaultConfig("test")
		cfg.Topics = []string{"main", "extra"}
		for i := range 3 {
			f, err := Subscribe(app.host, app.pubsub, cfg)
			require.NoError(t, err)
			_, err = f.Topic("other")
			require.ErrorAs(t, err, new(*UnknownTopicError))
			topic, err := f.Topic("extra")
			require.NoError(t, err)
			ended := make(chan error, 1)
			go func() { ended <- f.Run(context.Background()) }()
			written, err := writer.Topic("extra")
			require.NoError(t, err)
			_, err = written.Set(t.Context(), "round", fmt.Append(nil, i), WriteOptions{})
			require.NoError(t, err)
			for e, err := range topic.Watch(t.Context(), "") {
				require.NoError(t, err)
				if e.Kind == Put && string(e.New.Value) == fmt.Sprint(i) {
					break
				}
			}
			require.NotEmpty(t, f.Counts())
			require.NoError(t, f.Close())
			require.NoError(t, <-ended)
			_, err = topic.Get(t.Context(), "round", "")
			require.ErrorIs(t, err, ErrStopped)
			require.Empty(t, app.pubsub.GetTopics())
			require.ElementsMatch(t, protocols, app.host.Mux().Protocols())
		}
		require.NoError(t, writer.Close())
		synctest.Wait()
		require.Len(t, app.host.Network().Peers(), 1)
	})
}

// An application may repeatedly leave and rejoin a network on one host, with several topics, as a replica or as a
// follower.
func TestAppCanRejoinRepeatedlyOnOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		topics := withConfig(func(cfg *Config) { cfg.Topics = []string{"main", "extra"} })
		a := c.start(topics)
		app := c.start(topics)
		c.connect(app, a)
		extra := func(n *node) *Topic {
			topic, err := n.Topic("extra")
			require.NoError(t, err)
			return topic
		}
		for i := range 3 {
			value := fmt.Sprint(i)
			_, err := extra(app).Set(t.Context(), "from the app", []byte(value), WriteOptions{})
			require.NoError(t, err)
			app.set(t, "main", value)
			has := func(n *node) bool {
				v, err := extra(n).Get(t.Context(), "from the app", "")
				return err == nil && string(v.Value) == value && n.get(t, "main") == value
			}
			within(t, 5*time.Second, "it is there", func() bool { return has(a) })
			require.NoError(t, app.Close())
			follower := c.start(topics, onHostOf(app), asFollower())
			within(t, 5*time.Second, "the app reads what it wrote", func() bool { return has(follower) })
			require.NoError(t, follower.Close())
			app = c.start(topics, onHostOf(app))
			<-app.Ready()
			within(t, 5*time.Second, "it has its state back", func() bool { return has(app) })
		}
	})
}

// Additions of later versions must pass through unchanged: unknown digest fields, which the signature covers, and ext.
func TestUnknownFieldsAreForwardedUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.start()
		dir := t.TempDir()
		key := newKey(t)
		st := openStore(t, dir)
		b := c.start(withStore(st), withKey(key))
		c.connect(b, a)
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, b) })
		time.Sleep(3 * time.Second) // let the gossipsub mesh form
		p := c.raw()
		c.dial(p.host, a.host)
		p.join(a)
		within(t, 15*time.Second, "b knows the owner", func() bool { return b.digest(t, "members", p.id).Version > 0 })

		domain := wire.Domain{Network: "test", Topic: "main"}
		e := wire.Entry{Key: "~/new", Value: []byte("value"), Version: 1, Clock: 1, Ext: []byte("a later version's")}
		d := wire.Digest{Owner: p.id, Generation: p.self.Generation, Version: 1, Entries: 1, Bytes: uint64(e.Size())}
		d.Root = gossipstate.Root(wire.LeafHash(wire.KeyHash(e.Key), &e))
		// Append fields 200 (varint) and 201 (bytes), which a future Digest might have.
		signed := wire.Sign(domain, &d, p.sign)
		signed.Digest = append(signed.Digest, 0xc0, 0x0c, 0x2a, 0xca, 0x0c, 0x03, 'n', 'e', 'w')
		signed.Signature = p.sign(domain.SigningBytes(signed.Digest))
		u := wire.Update{Signed: signed, Digest: d, Entries: []wire.Entry{e}}
		p.publish(a, "test", "main", wire.MarshalUpdate(&u))

		requireSame := func(n *node, how string) {
			t.Helper()
			within(t, 15*time.Second, how, func() bool { return n.digest(t, "main", p.id).Version == 1 })
			n.inLoop(t, func(tb *loop) {
				_, have, _ := tb.topics["main"].State.Digest(p.id)
				require.Equal(t, signed, have, how)
				require.Equal(t, e.Ext, tb.topics["main"].State.GetOwned(p.id, e.Key).Entry.Ext, how)
			})
			proof, err := n.topic(t).Prove(t.Context(), e.Key, p.host.ID())
			require.NoError(t, err)
			require.Equal(t, signed, proof.Signed)
			require.Equal(t, e.Ext, proof.Entry.Ext)
			_, err = proof.Verify(domain)
			require.NoError(t, err)
		}
		requireSame(a, "by rumor from its owner")
		requireSame(b, "by a rumor passed on")
		require.NotZero(t, b.count(CountApplied, "rumor"))
		time.Sleep(3 * time.Second) // wait until it is stored
		b.kill()
		a.kill()
		require.NoError(t, p.host.Close())
		b = c.start(withStore(st), withKey(key), withFirstSync(0))
		requireSame(b, "from disk")
		late := c.start(withoutRumors())
		c.connect(late, b)
		requireSame(late, "by sync, from a node that has it from disk")
	})
}

func TestFollowerAwaitsTopicThatItsFirstNodeLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		holder := c.start(withConfig(func(cfg *Config) { cfg.AdvertiseAddrs = true }))
		entry := c.start(withConfig(func(cfg *Config) { cfg.Topics = []string{"other"} }))
		c.line(holder, entry)
		holder.set(t, "color", "teal")
		time.Sleep(15 * time.Second)
		follower := c.start(asFollower())
		c.line(entry, follower)
		require.NoError(t, (&Follower{follower.Replica}).AwaitSync(t.Context()))
		require.Equal(t, "teal", follower.get(t, "color"))
	})
}
