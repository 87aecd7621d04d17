package replica

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func withMaxPeers(t *testing.T, limit int) nodeOption {
	return func(s *nodeSetup) {
		manager, err := connmgr.NewConnManager(limit/2, limit)
		require.NoError(t, err)
		s.host = append(s.host, libp2p.ConnectionManager(manager))
	}
}

func (n *node) roundTrips(t *testing.T, of *node) (value []byte) {
	n.inLoop(t, func(l *loop) { value = l.view.Described(of.self, holder.KeyRoundTrips) })
	return value
}

// hasEdgeInGraph reports whether n holds lists in which it and other both have two peers.
func (n *node) hasEdgeInGraph(t *testing.T, other *node) (has bool) {
	n.inLoop(t, func(l *loop) {
		has = len(l.view.Graph.List(n.self).Peers) == 2 && len(l.view.Graph.List(other.self).Peers) == 2
	})
	return has
}

func TestTheEndsOfAChainAddAShortcutIfBothHaveRoom(t *testing.T) {
	for name, last := range map[string]struct {
		maxPeers           int
		ownsHost, shortcut bool
	}{
		"default":               {64, true, true},
		"limit of a quiet node": {reservedPeers, true, false},
		"application's host":    {64, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.latency = 30 * time.Millisecond
				a, middle := c.start(dialable(), withMaxPeers(t, 64)), c.start(dialable())
				b := c.start(dialable(), withMaxPeers(t, last.maxPeers), withConfig(func(cfg *Config) { cfg.OwnsHost = last.ownsHost }))
				c.line(a, middle, b)
				time.Sleep(30 * time.Second)
				require.Equal(t, last.shortcut, a.isConnected(b.host.ID()))
				require.Equal(t, last.shortcut, conns.Held(a.host, b.host.ID()).Has(conns.Shortcut))
				require.Equal(t, last.shortcut, conns.Held(b.host, a.host.ID()).Has(conns.Shortcut))
				for end, other := range map[*node]*node{a: b, b: a} {
					reported, err := end.Spreading(t.Context())
					require.NoError(t, err)
					require.Equal(t, last.shortcut, slices.Contains(reported.Shortcuts, other.host.ID()))
					require.Empty(t, reported.Avoided)
				}

				// An edge counts once both ends have published it, and each does so on its own schedule.
				within(t, 30*time.Second, "the graph has the shortcut", func() bool {
					return !last.shortcut || a.hasEdgeInGraph(t, b) && b.hasEdgeInGraph(t, a)
				})
				a.set(t, "color", "teal")
				time.Sleep(c.latency * 3 / 2)
				require.Equal(t, last.shortcut, b.get(t, "color") == "teal")
			})
		})
	}
}

func TestTheRoundTripsOfAnEarlierProcessDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		a, middle, b := c.start(), c.start(), c.start(withStore(st))
		c.line(a, middle, b)
		inGraph := func() (listed bool) {
			a.inLoop(t, func(l *loop) { listed = len(l.view.Graph.List(b.self).Peers) > 0 })
			return listed
		}
		within(t, time.Minute, "the last node has published its round trips", inGraph)
		old := a.roundTrips(t, b)

		b.kill()
		b = c.start(withKey(b.key), withStore(st), withConfig(func(cfg *Config) { cfg.PullOnly = true }))
		c.connect(b, middle)
		within(t, time.Minute, "all agree", func() bool { return c.equal(a, middle, b) })
		require.Equal(t, old, a.roundTrips(t, b))
		require.False(t, inGraph())
	})
}

func TestAReaderLearnsNoRoundTrips(t *testing.T) {
	for name, options := range map[string][]nodeOption{"own host": nil, "guest": {asGuest()}} {
		t.Run(name, func(t *testing.T) { onFeed(t, 2, askForRoundTrips, options...) })
	}
}

func askForRoundTrips(t *testing.T, f *feedNet) {
	m := f.members[0]
	reader, overheard := f.reader(m), f.eavesdrop(m, pubsub.GossipSubID_v11, 0)
	within(t, time.Minute, "the authority has published its round trips", func() bool { return m.roundTrips(t, f.authority) != nil })
	time.Sleep(5 * time.Second)
	pushed := f.authority.count(CountPublish, "pushed")
	f.authority.force(wire.Members, gossipstate.Mutation{Key: holder.KeyRoundTrips, Value: m.roundTrips(t, f.authority)})
	time.Sleep(time.Second)
	require.Greater(t, f.authority.count(CountPublish, "pushed"), pushed)
	f.authority.set(t, "last", "public")
	within(t, time.Minute, "the subscriber hears main", func() bool { return strings.Contains(overheard.String(), "public") })
	require.NotContains(t, overheard.String(), holder.KeyRoundTrips)
	require.Nil(t, reader.roundTrips(t, f.authority))

	hello := wire.SyncFrame{Hello: &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: wire.Members}, {Topic: "main"}}}}
	wants := wire.SyncFrame{Wants: &wire.SyncWants{Topic: wire.Members, Wants: []wire.Want{{Owner: f.authority.self}}}}
	answer := tryStream(reader.bare, m, m.feedProtocol(), hello, wants)
	require.Contains(t, answer, "access/publish/main")
	require.NotContains(t, answer, holder.KeyRoundTrips)
}
