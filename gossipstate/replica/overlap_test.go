package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// serveWithoutUpdates answers the syncs of n as a current member that leaves out every copy. It sends no hello before
// start is closed.
func (p *rawPeer) serveWithoutUpdates(n *node, start <-chan struct{}) {
	p.host.SetStreamHandler(n.beatProtocol(), func(s network.Stream) { _ = s.Reset() })
	p.serve(n, func(s *rawStream) {
		s.receive()
		<-start
		s.send(&wire.SyncFrame{Hello: &wire.SyncHello{Topics: []wire.SyncSummary{
			{Topic: "members", Contact: uint32(contact.Current)},
			{Topic: "main", Contact: uint32(contact.Current)},
		}}})
		for f := s.receive(); f.Items != nil || f.Ask != nil || f.Done; f = s.receive() {
			switch {
			case f.Ask != nil:
				s.send(&wire.SyncFrame{Hashes: &wire.SyncHashes{}})
			case f.Items != nil:
				s.send(&wire.SyncFrame{Done: true})
			}
		}
	})
}

func TestASyncIsIncompleteWhileThePeerSendsACopyOnAnotherStream(t *testing.T) {
	for _, topic := range []string{"members", "main"} {
		t.Run(topic, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				n, p := c.start(expectingPeers()), c.raw()
				c.dial(p.host, n.host)
				p.set(t, "color", "red")
				p.join(n)
				p.write(t, topic, gossipstate.Mutation{Key: "size", Value: []byte("large")})

				start := make(chan struct{})
				p.serveWithoutUpdates(n, start)
				within(t, 5*time.Second, "the node has started a sync", func() (syncing bool) {
					n.inLoop(t, func(l *loop) { syncing = l.links[p.host.ID()].Syncing })
					return syncing
				})
				other := p.exchange(n, topic, p.id)
				close(start)
				within(t, 5*time.Second, "that sync has ended", func() bool { return n.count(CountSync, "equal") == 1 })

				require.Equal(t, ContactSyncing, n.topic(t).Contact().State)
				synced, err := n.Synced(t.Context())
				require.NoError(t, err)
				require.False(t, synced)

				other.send(&wire.SyncFrame{Update: &wire.SyncUpdate{Topic: topic, Update: p.update(topic)}})
				other.send(&wire.SyncFrame{Done: true})
				require.NoError(t, other.Close())
				within(t, 2*time.Second, "the node is current", allInState(t, ContactCurrent, n))
				require.Equal(t, p.update(topic).Digest, n.digest(t, topic, p.id))
			})
		})
	}
}

func TestACopyThatATruncatedSyncLeftOutIsSentInTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, other, p := c.start(), c.start(), c.raw()
		c.connect(n, other)
		n.set(t, "color", "red")
		other.set(t, "size", "large")
		within(t, 5*time.Second, "both nodes have both keys", func() bool { return c.equal(n, other) })
		n.inLoop(t, func(l *loop) { l.sessionBytes = 1 }) // one update in each session
		c.dial(p.host, n.host)

		// The first stream stays open, as it does for a moment when the initiator resumes at once.
		var owners []gossipstate.ID
		for range 2 {
			s := p.greeted(n)
			list := &wire.SyncItems{Topic: "main"}
			for _, owner := range owners {
				d := n.digest(t, "main", owner)
				list.Items = append(list.Items, d.Item())
			}
			s.send(&wire.SyncFrame{Items: list})
			for f := s.receive(); !f.Done; f = s.receive() {
				require.NotNil(t, f.Update)
				owners = append(owners, f.Update.Update.Digest.Owner)
			}
		}
		require.ElementsMatch(t, []gossipstate.ID{n.self, other.self}, owners)
	})
}

func TestTheSyncOfAJoinedTopicIsIncompleteIfAnOverlappingSyncFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, p := c.start(), c.raw()
		c.dial(p.host, n.host)
		p.set(t, "color", "red")
		p.join(n)
		start := make(chan struct{})
		defer close(start)
		p.serveWithoutUpdates(n, start)
		start <- struct{}{}
		within(t, 5*time.Second, "the first sync has ended", func() bool { return n.count(CountSync, "equal") == 1 })

		p.write(t, "main", gossipstate.Mutation{Key: "size", Value: []byte("large")})
		other := p.exchange(n, "main", p.id)
		result := make(chan error, 1)
		go func() { result <- n.syncTopic(t.Context(), p.host.ID(), "main") }()
		synctest.Wait()
		require.NoError(t, other.Reset())
		within(t, time.Second, "the peer's sync has failed", func() (ended bool) {
			n.inLoop(t, func(l *loop) { ended = !l.links[p.host.ID()].InSession() })
			return ended
		})

		start <- struct{}{}
		require.ErrorIs(t, <-result, errHolderBehind)

		synctest.Wait()
		n.inLoop(t, func(l *loop) { assert.Empty(t, l.links[p.host.ID()].Offered, "after the last session") })
	})
}
