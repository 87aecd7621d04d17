package tree

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/flow"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// newLender returns an overlay in which only member 0 has a tree.
func newLender(size int) *network {
	n := newOverlay(size)
	n.write(0, time.Second)
	n.updates = 0
	return n
}

// trees counts the members that have a tree of their own.
func (n *network) trees() (count int) {
	for _, m := range n.members {
		if m.routes[m.id.Short()].built() {
			count++
		}
	}
	return count
}

func TestFirstMessagesOfOtherOwnersArriveOnce(t *testing.T) {
	for _, size := range []int{3, 20, 100} {
		for _, via := range []wire.ShortID{0, 0xbad} { // the owner's choice, and a tree that does not exist
			n := newLender(size)
			n.via = via
			for i := 1; i < size; i++ {
				n.write(i, 20*time.Millisecond)
				require.Zero(t, n.behind(i, 1))
			}
			n.run(2 * time.Second)
			require.Equal(t, (size-1)*(size-1), n.updates)
			require.Empty(t, n.queue)
		}
	}
}

func TestFrequentWritersBuildTreesOneAtATimeUnlessOverloaded(t *testing.T) {
	n := newLender(20)
	round := func(lag time.Duration) {
		for i, m := range n.members {
			m.node.Load.Queued(lag, n.now)
			n.write(i, 10*time.Millisecond)
		}
		n.run(time.Second)
	}
	for range borrowMessages {
		round(0)
	}
	round(load.Busy * 2)
	require.Equal(t, 1, n.trees())
	for trees := 2; trees <= 20; trees++ {
		round(0)
		require.Equal(t, trees, n.trees())
	}
}

func TestATreeWithAFrozenRootIsReplaced(t *testing.T) {
	n := newLender(40)
	n.members[0].frozen = true
	for i := 1; i < 20; i++ {
		n.write(i, time.Second)
		require.Zero(t, n.behind(i, 1))
	}
	for i := 20; i < 40; i++ {
		n.write(i, 20*time.Millisecond)
		require.Zero(t, n.behind(i, 1))
	}
}

func TestBackupCopiesPassAFrozenMemberBeforeAnyRepair(t *testing.T) {
	for writer := range 2 { // with its own tree, and with a borrowed one
		n := newLender(100)
		n.quiet = true
		n.members[numberOf(n.members[0].peers[0])].frozen = true
		n.write(writer, GraftAfter)
		require.Zero(t, n.behind(writer, n.members[writer].held[n.members[writer].id]))
	}
}

func TestRelaysCarryNoBackupCopies(t *testing.T) {
	n := newLender(20)
	n.quiet, n.limited = true, true
	n.write(1, time.Second)
	require.Zero(t, n.behind(1, 1))
	require.Equal(t, 19, n.updates)
}

func TestANewLinkCarriesNoDuplicatesOfBorrowedMessages(t *testing.T) {
	n := newLender(20)
	for i := range 10 {
		n.connect(i, 10+i)
	}
	n.write(1, 2*time.Second)
	require.Equal(t, 19, n.updates)
}

func TestOnlyALongQueueIsOverload(t *testing.T) {
	for _, delay := range []time.Duration{flow.Slack / 2, flow.Slack * 2} {
		n := newNetwork(2)
		n.connect(0, 1)
		n.write(0, time.Second)
		n.members[1].frozen = true
		m := n.members[0]
		for range 10 * flow.AskEvery {
			n.write(0, delay)
			m.Receive(n.members[1].id, &wire.PushFrame{Ack: m.links[0].flow.Asked}, n.now)
		}
		require.InEpsilon(t, delay, m.Queueing(n.now), 0.5)
		require.Equal(t, delay > flow.Slack, m.Overload(n.now) > 0)
	}
}

func TestOverloadLastsUntilTheQueueHasDrained(t *testing.T) {
	n := newNetwork(2)
	n.connect(0, 1)
	n.write(0, time.Second)
	n.members[1].frozen = true
	m := n.members[0]
	overloadedAfter := func(delay time.Duration) bool {
		for end := n.now.Add(8 * time.Second); n.now.Before(end); {
			n.write(0, delay)
			m.Receive(n.members[1].id, &wire.PushFrame{Ack: m.links[0].flow.Asked}, n.now)
		}
		return m.Overload(n.now) > 0
	}
	require.False(t, overloadedAfter(flow.Slack))
	require.True(t, overloadedAfter(2*flow.Slack))
	require.True(t, overloadedAfter(flow.Slack))
	require.False(t, overloadedAfter(flow.Drained/2))
	require.False(t, overloadedAfter(flow.Slack))
}

// waitForCPU makes every member report a wait for a CPU.
func (n *network) waitForCPU() {
	for _, m := range n.members {
		m.node.Load.Queued(load.SaturatedLag, n.now)
	}
}

func TestGraftsEndOnceTheBorrowedTreeDeliversAgain(t *testing.T) {
	n := newLender(20)
	n.via = n.members[0].id.Short()
	n.members[0].tamper = func(f *wire.PushFrame) { f.Messages = nil }
	n.write(1, 2*time.Second)
	require.Zero(t, n.behind(1, 1))
	n.members[0].tamper = nil
	for range 4 * trialMessages {
		n.write(1, 50*time.Millisecond)
	}
	n.updates = 0
	n.write(1, 50*time.Millisecond)
	require.Equal(t, 19, n.updates)
}

func TestANewLinkJoinsATreeOnlyOnRequest(t *testing.T) {
	n := newNetwork(4)
	n.connect(0, 1)
	n.connect(1, 2)
	n.settle()
	n.run(time.Second)
	n.connect(0, 2)
	n.connect(0, 3)
	n.write(0, 20*time.Millisecond)
	require.Equal(t, 2, n.updates)
	n.run(2 * time.Second)
	require.Zero(t, n.behind(0, n.members[0].held[n.members[0].id]))
}

func TestAnOverloadedNodeAnnouncesLessOften(t *testing.T) {
	rounds := func(overloaded bool) (count int) {
		n := newOverlay(20)
		n.settle()
		n.members[1].tamper = func(f *wire.PushFrame) { count += len(f.Haves) }
		for range 300 {
			if overloaded {
				n.waitForCPU()
			}
			n.write(0, 10*time.Millisecond)
		}
		return count
	}
	require.InDelta(t, int(3*time.Second/AnnounceEvery), rounds(false), 2)
	require.InDelta(t, int(3*time.Second/(AnnounceEvery+gatherFor)), rounds(true), 2)
}
