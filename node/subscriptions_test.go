package node

// This file tests that subscriptions by link only read, and keep networks of one name apart.

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func openLink(t *testing.T, link string, cfg subscriber.Config) *subscriber.Subscription {
	t.Helper()
	topic, err := subscriber.Open(deadline(t), link, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, topic.Close()) })
	return topic
}

// requireOnly writes key on n, and requires that topic then shows just the keys of n.
func requireOnly(t *testing.T, n *running, key string, topic *subscriber.Subscription) {
	t.Helper()
	n.set(t, key, "1")
	for event, err := range topic.Watch(deadline(t), key) {
		if require.NoError(t, err); event.Kind == replica.Put {
			break
		}
	}
	require.Equal(t, userKeys(t, &n.topic(t).Reader), userKeys(t, topic.Reader))
}

func userKeys(t *testing.T, topic *replica.Reader) []string {
	values, err := topic.UserKeys().List(deadline(t), replica.ListOptions{})
	require.NoError(t, err)
	return convert(values, func(v replica.Value) string { return v.Key })
}

func TestLinksToNetworksOfOneNameShareAnApplicationsHost(t *testing.T) {
	t.Parallel()
	starts := map[string]func(*testing.T) *running{
		"open": func(t *testing.T) *running { return start(t, localConfig(t, "publisher")) },
		"feed": func(t *testing.T) *running { return startFeed(t, 1, func(*Config) {})[0] },
	}
	for kind, startPublisher := range starts {
		for _, owner := range []string{"application", "subscription"} {
			t.Run(kind+"/pubsub of the "+owner, func(t *testing.T) {
				a, b, cfg := startPublisher(t), startPublisher(t), subscriber.Config{Host: stockHost(t)}
				if owner == "application" {
					var err error
					cfg.PubSub, err = pubsub.NewGossipSub(t.Context(), cfg.Host)
					require.NoError(t, err)
				}
				first, second := openLink(t, a.link(t), cfg), openLink(t, b.link(t), cfg)
				requireOnly(t, a, "a/1", first)
				requireOnly(t, b, "b/1", second)
				require.NoError(t, first.Close())
				requireOnly(t, b, "b/2", second)

				third := openLink(t, b.link(t), cfg) // on the host, which is still connected to a
				require.Contains(t, cfg.Host.Network().Peers(), b.Info().ID)
				a.set(t, "a/2", "1")
				requireOnly(t, b, "b/3", third)
				require.Equal(t, []string{"a/1", "a/2"}, userKeys(t, &a.topic(t).Reader))
			})
		}
	}
}

func TestLinksToTwoTopicsShareAnApplicationsHost(t *testing.T) {
	t.Parallel()
	n := startFeed(t, 1, func(c *Config) { c.Network.Topics = []string{"main", "news"} })[0]
	_, err := n.Replica().EditAccess(deadline(t), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return a.Publish("news")
	})
	require.NoError(t, err)
	link, err := n.Link(deadline(t), "news")
	require.NoError(t, err)
	cfg := subscriber.Config{Host: stockHost(t)}
	news, main := openLink(t, link.String(), cfg), openLink(t, n.link(t), cfg)
	requireOnly(t, n, "before", main)
	require.Empty(t, userKeys(t, news.Reader))
	require.NoError(t, news.Close())
	requireOnly(t, n, "after", main)
}

func TestLinkDoesNotConnectAnApplicationsReplicaToThePublisher(t *testing.T) {
	t.Parallel()
	own, publisher := start(t, localConfig(t, "own")), start(t, localConfig(t, "publisher"))
	own.set(t, "secret", "1")
	requireOnly(t, publisher, "tea", openLink(t, publisher.link(t), subscriber.Config{Host: own.bare}))
	require.Empty(t, own.bare.Network().Peers())
}

func TestStoreServesOneSubscriptionAtATime(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "publisher"))
	cfg := subscriber.Config{Store: openStoreIn(t, t.TempDir())}
	first := openLink(t, n.link(t), cfg)
	_, err := subscriber.Open(deadline(t), n.link(t), cfg)
	require.ErrorContains(t, err, "give each its own Config.Store")
	require.NoError(t, first.Close())
	openLink(t, n.link(t), cfg)
}

// A follower without a link would return the keys and the members that the publisher has lost.
func TestSubscriptionGivesAPublisherThatLostItsStoreNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, openToAll, 2)
		sub := s.addSubscriber(follower, testseed.Key(t))
		_, err := s.entry().topic(t).Set(t.Context(), "own", []byte("1"), replica.WriteOptions{})
		require.NoError(t, err)
		s.requireGossip()
		s.stopMembers(s.members...)
		wiped := s.entry()
		for _, file := range []string{storeFile, "peers.json"} {
			require.NoError(t, os.Remove(filepath.Join(wiped.cfg.DataDir, file)))
		}
		s.members, wiped.cfg.Network.Bootstrap = []*simMember{wiped}, nil
		s.startMembers(wiped)
		s.write("after", "1")
		s.await(time.Minute, "it has the new key", func(sub *simSubscriber) bool { return sub.has("after") })
		time.Sleep(time.Minute)

		require.Equal(t, []string{"after"}, userKeys(t, &wiped.topic(t).Reader))
		members, err := wiped.Replica().Members(t.Context())
		require.NoError(t, err)
		require.Len(t, members, 1)
		s.requireContact(replica.ContactCurrent, sub)
		s.requireGossip()
	})
}

func TestSubscriberLearnsThatALimitRefusedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, asFeed, 1)
		s.stopMembers(s.entry())
		s.entry().cfg.Network.MaxReaders = 1
		s.startMembers(s.entry())
		first := s.addSubscriber(follower, testseed.Key(t))
		s.requireGossip()

		cfg := subscriber.Config{Host: s.net.Host(s.nextIP(), 0)}
		defer cfg.Host.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		_, err := subscriber.Open(ctx, s.link.String(), cfg)
		require.ErrorIs(t, err, replica.ErrTooManyReaders)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		first.stop()
		topic, err := subscriber.Open(deadline(t), s.link.String(), cfg)
		require.NoError(t, err)
		require.NoError(t, topic.Contact().Err)
		require.NoError(t, topic.Close())
	})
}

func TestOpenThatTimesOutNamesTheLastFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, openToAll, 1)
		cfg := subscriber.Config{Host: s.net.Host(s.nextIP(), 0)}
		defer cfg.Host.Close()
		s.link.Peers[0].ID = replica.PeerOf(invite.New().Key())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := subscriber.Open(ctx, s.link.String(), cfg)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, s.entry().Info().ID.String(), "the error names the peer that has answered instead")
	})
}
