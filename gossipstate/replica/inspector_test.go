package replica

import (
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// inspection is an Inspector that knows one established peer.
type inspection struct {
	*Inspector
	t                *testing.T
	friend, newcomer peer.ID
}

func inspect(t *testing.T) *inspection {
	friend, held := newAuthor(t), newAuthor(t)
	i := &inspection{new(Inspector), t, PeerOf(friend.id), PeerOf(held.id)}
	require.Equal(t, 10*newOwnerBurst, i.passed(i.newcomer, i.newcomer, 10*newOwnerBurst), "all pass as long as nobody is known")
	i.established.refresh(func() *ownerSnapshot {
		return &ownerSnapshot{established: map[gossipstate.ID]bool{friend.id: true, held.id: false}}
	})
	return i
}

// passed sends a number of messages of author at once, forwarded by from, and returns how many are accepted.
func (i *inspection) passed(from, author peer.ID, messages int) int {
	i.t.Helper()
	rpc := &pubsub.RPC{}
	for range messages {
		rpc.Publish = append(rpc.Publish, &pubsubpb.Message{From: []byte(author)})
	}
	require.NoError(i.t, i.Inspect(from, rpc))
	return len(rpc.Publish)
}

func TestMessagesOfEstablishedOwnersPassWhateverNewOwnersSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the bubble stops the clock, so the rate limits do not refill
		i := inspect(t)
		for range 2 * peerFraction { // enough peers to exceed the shared limit
			i.passed(PeerOf(newAuthor(t).id), i.newcomer, newOwnerBurst)
		}
		require.Less(t, i.passed(PeerOf(newAuthor(t).id), i.newcomer, 10), 10, "nothing is left for newcomers")
		require.Equal(t, 10*newOwnerBurst, i.passed(i.friend, i.friend, 10*newOwnerBurst))
	})
}

// Gossipsub sends its subscriptions only once.
func TestSubscriptionsOfANewOwnerHaveTheirOwnRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := inspect(t)
		for range 2 * peerFraction {
			i.passed(PeerOf(newAuthor(t).id), i.newcomer, newOwnerBurst)
		}
		joins := &pubsub.RPC{Subscriptions: []*pubsubpb.RPC_SubOpts{{}}}
		joiner := PeerOf(newAuthor(t).id)
		require.ErrorIs(t, i.Inspect(joiner, &pubsub.RPC{}), errRateLimited)
		for range joinBurst {
			require.NoError(t, i.Inspect(joiner, joins))
		}
		require.ErrorIs(t, i.Inspect(joiner, joins), errRateLimited, "it says that too often")
	})
}

func TestOnePeerGetsOnlyItsShareOfTheNewOwnerRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := inspect(t)
		require.Equal(t, newOwnerBurst/peerFraction, i.passed(i.newcomer, i.friend, newOwnerBurst), "of what a friend wrote")
		require.Equal(t, newOwnerBurst/peerFraction, i.passed(i.friend, i.newcomer, newOwnerBurst), "by way of a friend")
		require.ErrorIs(t, i.Inspect(i.newcomer, &pubsub.RPC{}), errRateLimited)
		require.NoError(t, i.Inspect(i.friend, &pubsub.RPC{}))
		require.EqualValues(t, 2*(newOwnerBurst-newOwnerBurst/peerFraction)+1, i.droppedCount())
	})
}

func TestInspectorDropsMessagesOfOwnersThatWouldNotBeAdmitted(t *testing.T) {
	i := inspect(t)
	stranger := PeerOf(newAuthor(t).id)
	require.Equal(t, 1, i.passed(i.friend, stranger, 1))
	i.established.refresh(func() *ownerSnapshot {
		full := *i.established.snapshot.Load()
		full.full = true
		return &full
	})
	require.Zero(t, i.passed(i.friend, stranger, 1))
	require.Equal(t, 1, i.passed(i.friend, i.friend, 1))
	require.Equal(t, 1, i.passed(i.friend, i.newcomer, 1), "who is held may speak")
}

func TestForgedBeatsCostTheirSenderScoreForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, inspector := newCluster(t), new(Inspector)
		n, forger := c.start(withConfig(func(cfg *Config) { cfg.Inspector = inspector })), c.raw()
		c.dial(forger.host, n.host)
		forger.join(n)
		for _, score := range []float64{-1, -4, -9} {
			forger.hello(n).beat(&wire.BeatFrame{Beats: []wire.Beat{{Anchor: forger.chain.Anchor().Name(), Index: 1}}})
			c.settle()
			require.Equal(t, score, inspector.Score(forger.host.ID()))
		}
		require.Zero(t, inspector.Score(n.host.ID()))
		time.Sleep(forgeryTTL)
		require.Zero(t, inspector.Score(forger.host.ID()))
	})
}
