package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestFeedIsPacedOnASlowLink(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		f.authority.writeLarge(t, randomValue)
		f.bitsPerSecond = 40_000 // the transfer outlasts sessionTimeout
		reader := f.start(asFollower(), underAuthorities(f.authority.key))
		reader.reach(f.authority)
		within(t, 4*time.Minute, "the keys arrive", func() bool {
			require.NotEqual(t, ContactNotAdmitted, reader.Contacts()[1].State)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			require.NoError(t, (<-ping.Ping(ctx, reader.bare, f.authority.host.ID())).Error, "other streams wait behind the transfer")
			time.Sleep(5 * time.Second)
			return len(reader.get(t, "large/0")) > 0
		})
		require.Zero(t, f.authority.count(CountReaders, "sync_failed"))
	})
}

func TestReaderOfAFullMemberIsNotToldThatItIsNotAdmitted(t *testing.T) {
	onFeed(t, 1, func(t *testing.T, f *feedNet) {
		full := f.members[0]
		f.authority.kill()
		for _, options := range [][]nodeOption{nil, {asFollower(), asGuest()}} {
			reader := f.start(append(options, underAuthorities(f.authority.key))...)
			reader.reach(full)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			contact, err := reader.topic(t).AwaitContact(ctx, ContactNotAdmitted)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, ContactSyncing, contact.State)
		}
	}, withConfig(func(cfg *Config) { cfg.MaxReaders = 0 }))
}

func TestReaderIsToldThePublishedTopicsAndNotToAskForAGrant(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		requireAdvice := func(n *node, topic, advice string) {
			t.Helper()
			handle, err := n.Topic(topic)
			require.NoError(t, err)
			within(t, time.Minute, "it is refused", func() bool { return errors.Is(handle.Contact().Err, ErrNotAdmitted) })
			require.True(t, handle.Contact().Reader)
			require.ErrorContains(t, handle.Contact().Err, advice)
			require.NotContains(t, handle.Contact().String(), "grant")
		}
		start := func(topics []string, options ...nodeOption) *node {
			options = append(options, underAuthorities(f.authority.key), withConfig(func(cfg *Config) { cfg.Topics = topics }))
			n := f.start(options...)
			n.reach(f.authority)
			return n
		}
		const published = "does not publish topic mian; the published topics are: main"
		requireAdvice(start([]string{"mian"}), "mian", published)
		requireAdvice(start([]string{"mian"}, asFollower(), asGuest()), "mian", published)
		both := start([]string{"main", "mian"})
		requireAdvice(both, "mian", published)

		f.authority.changeList(func(a *gossipstate.Access) []gossipstate.Mutation { return a.Unpublish("main") })
		requireAdvice(both, "main", "ask its operator to publish it")
		late := start([]string{"main"}, asFollower(), withConfig(func(cfg *Config) { cfg.Reader = true }))
		requireAdvice(late, "main", "ask its operator to publish it")
	})
}

func TestSubscriberThatConnectsJustBeforeTheTopicIsPublishedGetsRumors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, key := &feedNet{cluster: newCluster(t)}, newKey(t)
		f.authority = f.start(withKey(key), underAuthorities(key))
		f.authority.set(t, "tea", "3")
		reader := f.start(asFollower(), asGuest(), underAuthorities(key))
		reader.reach(f.authority)
		f.settle() // the streams of pubsub now wait at the gate
		require.NoError(t, f.publish("main"))
		requireRumor(t, f.authority, reader)
		require.Equal(t, uint64(1), f.authority.count(CountReaders, "accepted"), "it has kept its connection")
	})
}

func TestRunningReaderAsksForANewLinkWhenItsMemberHasAnotherAuthority(t *testing.T) {
	for name, options := range map[string][]nodeOption{"node": nil, "follower": {asFollower(), asGuest()}} {
		t.Run(name, func(t *testing.T) {
			onFeed(t, 1, func(t *testing.T, f *feedNet) {
				member := f.members[0]
				reader := f.reader(member, options...)
				f.authority.kill()
				member.kill()

				key := newKey(t)
				f.authority = f.start(withKey(key), underAuthorities(key))
				member = f.start(withKey(member.key), underAuthorities(key))
				f.authority.grant(t, member)
				require.NoError(t, f.publish("main"))
				member.reach(f.authority)
				within(t, time.Minute, "the member serves readers", func() bool { return member.gate.Serving() })
				reader.reach(member)

				reader.comesToBe(ContactNotAdmitted)
				require.ErrorIs(t, reader.Contacts()[1].Err, ErrNotAdmitted)
				require.ErrorContains(t, reader.Contacts()[1].Err, "other authorities than this reader; ask its operator for a new link")
				require.Equal(t, "3", reader.get(t, "tea"))
			})
		})
	}
}
