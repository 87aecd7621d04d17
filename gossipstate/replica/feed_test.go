package replica

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// feedNet is a private network that publishes main, with tea=3. All that readers must not see contains "classified".
type feedNet struct {
	*cluster
	authority *node
	members   []*node
}

func onFeed(t *testing.T, others int, test func(*testing.T, *feedNet), options ...nodeOption) {
	synctest.Test(t, func(t *testing.T) {
		f, key := &feedNet{cluster: newCluster(t)}, newKey(t)
		described := withConfig(func(cfg *Config) {
			cfg.Topics, cfg.AdvertiseAddrs = []string{"main", "classified"}, true
			cfg.Description = Description{Name: "classified", Tags: map[string]string{"zone": "classified"}}
		})
		f.authority = f.start(withKey(key), underAuthorities(key), described)
		for range others {
			m := f.start(append([]nodeOption{underAuthorities(key), described}, options...)...)
			f.authority.grant(t, m)
			for _, earlier := range f.nodes[max(0, len(f.nodes)-4) : len(f.nodes)-1] {
				m.reach(earlier)
			}
			m.reach(f.authority)
			f.members = append(f.members, m)
		}
		require.NoError(t, f.publish("main"))
		f.authority.set(t, "tea", "3")
		within(t, time.Minute, "members agree", func() bool { return f.equal(f.nodes...) })
		test(t, f)
	})
}

func (f *feedNet) publish(topic string) error {
	_, err := f.authority.EditAccess(f.t.Context(), func(a *gossipstate.Access, _ wire.ID) ([]gossipstate.Mutation, error) {
		return a.Publish(topic)
	})
	return err
}

func (n *node) changeList(edit func(*gossipstate.Access) []gossipstate.Mutation) {
	_, err := n.EditAccess(n.t.Context(), func(a *gossipstate.Access, _ wire.ID) ([]gossipstate.Mutation, error) {
		return edit(a), nil
	})
	require.NoError(n.t, err)
}

// reader starts a node without a grant, and waits until it is current through from.
func (f *feedNet) reader(from *node, options ...nodeOption) *node {
	f.t.Helper()
	n := f.start(append(options, underAuthorities(f.authority.key))...)
	n.reach(from)
	n.comesToBe(ContactCurrent)
	return n
}

func (n *node) comesToBe(state ContactState) {
	n.t.Helper()
	within(n.t, 2*time.Minute, "main is "+string(state), func() bool { return n.Contacts()[1].State == state })
}

func (n *node) comesToShow(key, value string) {
	n.t.Helper()
	within(n.t, time.Minute, key+" is "+value, func() bool { return n.get(n.t, key) == value })
}

// force commits a write without the checks of its own node.
func (n *node) force(topic string, m gossipstate.Mutation) {
	var err error
	n.inLoop(n.t, func(l *loop) { _, err = l.holder.Commit(l.view.Topic(topic), []gossipstate.Mutation{m}, time.Now()) })
	require.NoError(n.t, err)
}

func TestFeedIsReadUntilItIsUnpublished(t *testing.T) {
	for name, kinds := range map[string]struct{ member, reader []nodeOption }{
		"node":     {},
		"follower": {reader: []nodeOption{asFollower()}},
		"guests":   {[]nodeOption{asGuest()}, []nodeOption{asFollower(), asGuest()}},
	} {
		t.Run(name, func(t *testing.T) {
			onFeed(t, 1, func(t *testing.T, f *feedNet) {
				reader := f.reader(f.members[0], kinds.reader...)
				require.NoError(t, (&Follower{reader.Replica}).AwaitSync(t.Context()))
				require.Equal(t, "3", reader.get(t, "tea"))
				for start := time.Now(); time.Since(start) < 15*time.Second; { // beyond every timeout of the gate
					requireRumor(t, f.authority, reader)
					require.Equal(t, ContactCurrent, reader.Contacts()[1].State)
				}

				f.authority.changeList(func(a *gossipstate.Access) []gossipstate.Mutation { return a.Unpublish("main") })
				reader.comesToBe(ContactNotAdmitted)
				f.authority.set(t, "tea", "4")
				f.members[0].comesToShow("tea", "4")
				require.Equal(t, "3", reader.get(t, "tea"))

				require.NoError(t, f.publish("main"))
				reader.comesToBe(ContactCurrent)
				requireRumor(t, f.authority, reader)
			}, kinds.member...)
		})
	}
}

func TestFeedOfTwentyMembersOutlastsTheAuthorityAndTheSource(t *testing.T) {
	onFeed(t, 19, func(t *testing.T, f *feedNet) {
		f.authority.kill()
		key, _, err := crypto.GenerateSecp256k1Key(testseed.Reader(t))
		require.NoError(t, err)
		reader := f.reader(f.members[5], asFollower(), asGuest(), withKey(key))
		require.Equal(t, "3", reader.get(t, "tea"))
		f.members[5].kill()
		reader.comesToBe(ContactCutOff)
		for i, m := range f.members[6:] {
			m.comesToShow("tea", reader.get(t, "tea")) // otherwise the two writes are concurrent, and either may win
			m.set(t, "tea", fmt.Sprint("cup ", i))
			reader.comesToShow("tea", fmt.Sprint("cup ", i))
		}
		reader.comesToBe(ContactCurrent)
	})
}

func TestFeedReaderRefusesWritesRestartsAndBecomesAMember(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		disk := withStore(openStore(t, t.TempDir()))
		reader := f.reader(f.authority, disk)
		_, err := reader.topic(t).Write(t.Context(), gossipstate.Mutation{Key: "tea"})
		require.ErrorContains(t, err, "it is a reader")

		reader.crash()
		reader = f.start(withKey(reader.key), disk, underAuthorities(f.authority.key))
		require.Equal(t, "3", reader.get(t, "tea"))
		require.Equal(t, ContactSyncing, reader.Contacts()[1].State)
		reader.reach(f.authority)
		requireRumor(t, f.authority, reader)

		f.authority.grant(t, reader)
		within(t, time.Minute, "it is a member", func() bool { return !reader.IsReader() })
		requireRumor(t, reader, f.members[0])
		reader.comesToBe(ContactCurrent)
		require.Zero(t, f.authority.gate.Readers())

		f.authority.revoke(t, reader)
		within(t, time.Minute, "it learns of its removal", func() bool {
			reader.reach(f.authority)
			return reader.reportsRefusal(t)
		})
		require.False(t, reader.IsReader())
	})
}

func TestMemberWithoutPubsubHostServesAReaderThatRestarts(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		member := f.members[0]
		reader := f.reader(member, asFollower())
		requireRumor(t, member, reader)

		reader.crash()
		reader = f.reader(member, asFollower(), withKey(reader.key))
		restarted := time.Now()
		requireRumor(t, member, reader)
		require.Less(t, time.Since(restarted), 5*time.Second, "rumors went to the dead connection")
	}, func(s *nodeSetup) { s.noPubsubHost = true })
}

func TestFeedReaderObeysTheListsOfAllAuthorities(t *testing.T) {
	onFeed(t, 3, func(t *testing.T, f *feedNet) {
		second, rogue, revoked := f.members[0], f.members[1], f.members[2]
		f.authority.grantAs(t, second, gossipstate.RoleAuthority)
		f.authority.changeList(func(a *gossipstate.Access) []gossipstate.Mutation {
			return a.AllowWrite(f.authority.self, "tea")
		})
		within(t, time.Minute, "members agree", func() bool { return f.equal(f.nodes...) })
		reader := f.reader(rogue, asFollower())
		f.authority.kill()

		rogue.force("main", gossipstate.Mutation{Key: "tea", Value: []byte("forged")})
		rogue.set(t, "after", "1")
		reader.comesToShow("after", "1")
		require.Equal(t, "3", reader.get(t, "tea"))

		revoked.set(t, "coffee", "1")
		reader.comesToShow("coffee", "1")
		second.revoke(t, revoked)
		reader.comesToShow("coffee", "")
	})
}

func TestFeedReaderKeepsTheKeysOfARetiredWriter(t *testing.T) {
	onFeed(t, 2, func(t *testing.T, f *feedNet) {
		writer, reader := f.members[0], f.reader(f.members[1], asFollower())
		writer.set(t, "coffee", "1")
		reader.comesToShow("coffee", "1")
		f.authority.changeList(func(a *gossipstate.Access) []gossipstate.Mutation {
			edit, _ := a.Retire(f.authority.self, writer.self, "classified")
			return edit
		})
		within(t, time.Minute, "the reader has the adopted copy", func() (adopted bool) {
			require.Equal(t, "1", reader.get(t, "coffee"))
			reader.inLoop(t, func(l *loop) { adopted = l.view.Topic("main").State.Get("coffee").Owner != writer.self })
			return adopted && !reader.gate.Admits(writer.host.ID())
		})
	})
}

func TestFeedReaderGivesUpWritesThatTheMembersHaveLost(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		writer := f.members[0]
		reader := f.reader(writer, asFollower())
		f.partition(func(index int) int { return min(index, 1) })
		writer.set(t, "tea", "lost")
		reader.comesToShow("tea", "lost")
		writer.crash()
		f.blocked.Store(nil)
		writer = f.start(withKey(writer.key), underAuthorities(f.authority.key))
		writer.reach(f.authority)
		writer.set(t, "coffee", "1")
		reader.comesToShow("coffee", "1")
		reader.comesToShow("tea", "3")
		require.Equal(t, "3", f.authority.get(t, "tea"))
	})
}

func TestFeedReaderCatchesUpOnALargeStateAndMissedDeletes(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		writeAll := func(remove bool) {
			var batch []gossipstate.Mutation
			for i := range 5000 {
				batch = append(batch, gossipstate.Mutation{Key: fmt.Sprint("key/", i), Value: []byte("v"), Delete: remove})
			}
			_, err := f.authority.topic(t).Write(t.Context(), batch...)
			require.NoError(t, err)
		}
		writeAll(false)
		reader := f.reader(f.authority, asFollower())
		require.Equal(t, "v", reader.get(t, "key/4999"))
		f.partition(func(index int) int { return index })
		writeAll(true)
		for i := 0; f.authority.digest(t, "main", f.authority.self).Floor == 0; i++ {
			require.Less(t, i, 10, "the tombstones are never dropped")
			time.Sleep(time.Minute)
			f.authority.set(t, "tea", "4")
		}
		f.blocked.Store(nil)
		reader.comesToShow("key/4999", "")
		reader.comesToBe(ContactCurrent)
	})
}

// tryStream sends frames on a new stream, and returns all that the node answers.
func tryStream(h host.Host, n *node, id protocol.ID, frames ...wire.SyncFrame) string {
	s, err := h.NewStream(network.WithNoDial(context.Background(), "test"), n.host.ID(), id)
	if err != nil {
		return ""
	}
	defer s.Reset()
	go func() {
		for _, f := range frames {
			_ = msgio.NewVarintWriter(s).WriteMsg(wire.MarshalSyncFrame(&f))
		}
		_ = s.CloseWrite()
	}()
	answer, _ := io.ReadAll(s)
	return string(answer)
}

func TestReaderGetsNothingBeyondThePublishedFeed(t *testing.T) {
	for name, options := range map[string][]nodeOption{"own host": nil, "guest": {asGuest()}} {
		t.Run(name, func(t *testing.T) { onFeed(t, 1, tryEverything, options...) })
	}
}

func tryEverything(t *testing.T, f *feedNet) {
	m := f.members[0]
	reader := f.reader(m)
	overheard := f.eavesdrop(m, pubsub.FloodSubID, 0)
	within(t, time.Minute, "the subscriber is served", func() bool { return m.rumorPeers("main") == 3 })
	require.ErrorContains(t, f.publish(wire.Members), "cannot be published")
	f.authority.force(wire.Members, gossipstate.Mutation{Key: "access/publish/members"})
	for _, key := range []string{"access/invite/classified", "access/retired/someone"} {
		f.authority.force(wire.Members, gossipstate.Mutation{Key: key, Value: []byte("classified")})
	}
	f.authority.force("classified", gossipstate.Mutation{Key: "classified"})
	reader.force("main", gossipstate.Mutation{Key: "tea", Value: []byte("0")}) // and publishes it

	hello := wire.SyncFrame{Hello: &wire.SyncHello{
		Topics: []wire.SyncSummary{{Topic: wire.Members}, {Topic: "main"}, {Topic: "classified"}},
	}}
	try := func(id protocol.ID, frames ...wire.SyncFrame) string { return tryStream(reader.bare, m, id, frames...) }
	wants := func(topic string, owner wire.ID) wire.SyncFrame {
		return wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Wants: []wire.Want{{Owner: owner}}}}
	}
	for _, id := range m.host.Mux().Protocols() {
		if strings.HasPrefix(string(id), namePrefix) && id != m.feedProtocol() {
			require.Empty(t, try(id, hello, wants("main", f.authority.self)), id)
		}
	}
	require.Empty(t, try(m.accessProtocol(), wants(wire.Members, f.authority.self)))
	require.Contains(t, try(m.feedProtocol(), hello, wants(wire.Members, f.authority.self)), "access/retired/someone")
	var own wire.Update
	reader.inLoop(t, func(l *loop) { own, _ = l.view.Topic("main").State.Rumor(reader.self, 0) })
	for _, topic := range []string{wire.Members, "main", "classified"} {
		for _, request := range []wire.SyncFrame{
			wants(topic, f.authority.self), wants(topic, m.self),
			{Wants: &wire.SyncWants{Topic: topic, Digests: true}},
			{Items: &wire.SyncItems{Topic: topic}},
			{Ask: &wire.SyncAsk{Topic: topic}},
			{Review: &wire.SyncReview{Topic: topic, Part: []byte{0}}},
			{Update: &wire.SyncUpdate{Topic: topic, Update: own}},
		} {
			require.NotContains(t, try(m.feedProtocol(), hello, request), "classified")
		}
	}
	require.Zero(t, m.count(CountReaders, "stream_refused"), "every request has reached its handler")

	f.authority.set(t, "last", "public")
	within(t, time.Minute, "the subscriber hears main", func() bool { return strings.Contains(overheard.String(), "public") })
	for _, hidden := range []string{"classified", GossipTopic("test", wire.Members), string(reader.self[:])} {
		require.NotContains(t, overheard.String(), hidden)
	}
	for _, n := range []*node{f.authority, m} {
		require.Zero(t, n.digest(t, "main", reader.self))
		require.Zero(t, n.digest(t, wire.Members, reader.self))
		var relied bool
		n.inLoop(t, func(l *loop) {
			relied = l.links[reader.host.ID()] != nil || slices.Contains(l.view.Confirmers("main", time.Now()), reader.self)
		})
		require.False(t, relied)
	}
	var tags []byte
	reader.inLoop(t, func(l *loop) { tags = l.view.Described(f.authority.self, holder.KeyTags) })
	require.Empty(t, tags)
}

func TestFeedNeverCarriesJobsServicesOrLocks(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		m := f.members[0]
		reader, overheard := f.reader(m), f.eavesdrop(m, pubsub.FloodSubID, 0)
		for _, key := range []string{"work/job", "~/.p2pnode/service/web", "~/.p2pnode/locks/0", "~/.p2pnode/future"} {
			value := gossipstate.Mutation{Key: key, Value: []byte("classified")}
			_, err := m.topic(t).Write(t.Context(), value)
			require.ErrorContains(t, err, "a published topic takes no jobs")

			f.authority.force("main", value)
			reader.comesToBe(ContactCutOff)
			require.Less(t, reader.digest(t, "main", f.authority.self).Version, m.digest(t, "main", f.authority.self).Version)
			list, err := m.Access(t.Context())
			require.NoError(t, err)
			require.Equal(t, map[string]string{"main": key}, list.Unserved)
			f.authority.force("main", gossipstate.Mutation{Key: key, Delete: true})
			reader.comesToBe(ContactCurrent)
		}
		require.Contains(t, overheard.String(), string(f.authority.self[:]), "it has had other rumors")
		require.NotContains(t, overheard.String(), "classified")
		f.authority.force("classified", gossipstate.Mutation{Key: "work/job"})
		require.ErrorIs(t, f.publish("classified"), ErrCannotPublish)
	})
}

func TestFeedOfAFullMemberNamesAnotherAndStillAdmitsMembers(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		full := f.members[0]
		f.reader(full, asFollower())
		for _, options := range [][]nodeOption{nil, {asFollower(), asGuest()}} {
			require.True(t, f.authority.gate.IsReader(f.reader(full, options...).host.ID()))
		}
		require.Equal(t, 1, full.gate.Readers())
		list, err := full.Access(t.Context())
		require.NoError(t, err)
		require.Len(t, list.ReaderLimits, 1)
		require.Contains(t, list.ReaderLimits[0].Detail, "network.max_readers")

		// This member can prove its grant only by the list that it brings.
		f.partition(func(index int) int { return map[int]int{full.index: 1}[index] })
		late := f.start(underAuthorities(f.authority.key))
		f.authority.grant(t, late)
		late.reach(f.authority)
		late.comesToShow("tea", "3")
		f.authority.crash()
		f.blocked.Store(nil)
		late.reach(full)
		requireRumor(t, late, full)
	}, withConfig(func(cfg *Config) { cfg.MaxReaders = 1 }))
}

func TestFeedStaysWithinItsRate(t *testing.T) {
	const rate = 64 << 10
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		m, start := f.members[0], time.Now()
		readers := []*node{f.reader(m, asFollower()), f.reader(m, asFollower())}
		for i := range 10 {
			m.set(t, fmt.Sprint("large/", i), strings.Repeat("x", 56_000))
			time.Sleep(time.Second) // so that each write is a rumor
		}
		m.set(t, "last", "1")
		for _, reader := range readers {
			reader.comesToShow("last", "1")
		}
		require.NotZero(t, m.count(CountReaders, "rumor_dropped"))
		list, err := m.Access(t.Context())
		require.NoError(t, err)
		require.Len(t, list.ReaderLimits, 1)
		require.Contains(t, list.ReaderLimits[0].Detail, "network.reader_rate")
		require.LessOrEqual(t, float64(m.count(CountReaderBytes, "out")), 2*wire.MaxFrame+rate*time.Since(start).Seconds())
	}, withConfig(func(cfg *Config) { cfg.ReaderRate = rate }))
}
