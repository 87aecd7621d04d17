package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// writeSteadily makes n write for 10 s, and returns the number of its messages in the last 5 s, after any burst.
func (n *node) writeSteadily(t *testing.T, perSecond int) (messages int) {
	var before uint64
	for i := range 10 * perSecond {
		if i == 5*perSecond {
			before = n.published()
		}
		n.set(t, "price", fmt.Sprint(i))
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	return int(n.published() - before)
}

// feedOfOpenNetwork returns two members, and a follower of the second.
func feedOfOpenNetwork(t *testing.T) (writer, server, follower *node) {
	c := newCluster(t)
	writer, server, follower = c.start(), c.start(), c.start(asFollower())
	c.line(writer, server, follower)
	time.Sleep(30 * time.Second)
	return writer, server, follower
}

func TestEachChangeOfASteadyWriterLeavesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 150
		writer, server, follower := feedOfOpenNetwork(t)
		require.Equal(t, 5*rate, writer.writeSteadily(t, rate))
		time.Sleep(50 * time.Millisecond)
		for _, n := range []*node{server, follower} {
			require.Equal(t, fmt.Sprint(10*rate-1), n.get(t, "price"))
			require.Zero(t, n.count(CountDropped, "over_rate"))
		}
	})
}

func TestSteadyWriterBatchesWhileAMemberDoesNotAdvertiseTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n) // it has no description
		require.InDelta(t, 5*policy.RumorRate, s.n.writeSteadily(t, 60), 1)
	})
}

func TestSteadyWriterDoesNotBatchForAMemberWhoseDescriptionIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, server := c.start(), c.start()
		c.connect(writer, server)
		joiner := c.start(withFirstSync(time.Minute))
		time.Sleep(30 * time.Second)
		for _, n := range []*node{server, joiner} { // the joiner publishes its description only after a sync
			n.bare.SetStreamHandler(n.syncProtocol(), func(s network.Stream) { _ = s.Reset() })
		}
		c.connect(server, joiner)
		time.Sleep(5 * time.Second)
		server.inLoop(t, func(l *loop) { require.False(t, l.view.IsMember(joiner.self)) })
		require.Equal(t, 5*60, writer.writeSteadily(t, 60))
	})
}
