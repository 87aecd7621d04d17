package tree

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/flow"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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

func TestLateAcknowledgementsOfAMinoritySlowNothingDown(t *testing.T) {
	n := newNetwork(30)
	for peer := 1; peer < 30; peer++ {
		n.connect(0, peer)
	}
	n.write(0, KeepFor)
	m := n.members[0]
	for _, late := range n.members[1+SampleSize/2:] { // half of the sample, and all others
		late.frozen = true
	}
	for range 3 * flow.AskEvery {
		n.write(0, 2*flow.FullAfter)
		for _, l := range m.links[SampleSize/2:] {
			m.Receive(l.peer, &wire.PushFrame{Ack: l.flow.Asked}, n.now)
		}
	}
	require.Positive(t, m.links[SampleSize-1].flow.Queueing-flow.Slack)
	require.Zero(t, m.Queueing(n.now))
	require.Zero(t, m.node.Load.Grace())
}

func TestLateAcknowledgementsShowFullLinksUnlessTheNodeIsShortOfCPU(t *testing.T) {
	for _, lag := range []time.Duration{0, load.SaturatedLag} {
		n := newNetwork(3)
		n.connect(0, 1)
		n.connect(0, 2)
		for range flow.AskEvery {
			n.write(0, 10*time.Millisecond)
		}
		n.write(0, 0)
		m, late := n.members[0], n.now.Add(2*flow.FullAfter)
		m.node.Load.Queued(lag, late)
		for _, l := range m.links {
			m.Receive(l.peer, &wire.PushFrame{Ack: l.flow.Asked}, late)
		}
		require.Equal(t, lag == 0, m.node.Load.Grace() > 0, "lag %v", lag)
	}
}

func TestShortcutsDoNotMeasureTheLoad(t *testing.T) {
	n := newNetwork(4)
	for peer := 1; peer < 4; peer++ {
		n.connect(0, peer)
	}
	n.shortcuts = map[wire.ID]bool{n.members[1].id: true}
	n.write(0, time.Second)
	m := n.members[0]
	require.Equal(t, []*flow.Link{&m.byPeer[n.members[2].id].flow, &m.byPeer[n.members[3].id].flow}, m.meter.Sample)
	require.Zero(t, n.behind(0, 1))
}
