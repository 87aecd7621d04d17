package tree

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/flow"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/graph"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// diamond returns a network in which member 3 has the parents 1 and 2 for the messages of 0. Member 4 is its child, and member 5 is in
// the graph too, but not by its connection to 3.
func diamond() *network {
	n := newGraph(6, [2]int{0, 1}, [2]int{0, 2}, [2]int{1, 3}, [2]int{2, 3}, [2]int{3, 4}, [2]int{0, 5}, [2]int{1, 2})
	n.connect(3, 5)
	n.members[3].updateLinks(n.now)
	return n
}

func (n *network) parents(i, owner int) (first, second int) {
	place, _ := n.members[i].View(n.now).Place(n.members[owner].id)
	return numberOf(place.Parent), numberOf(place.SecondParent)
}

func (n *network) graft(i, by, owner int) {
	version := n.members[i].held[n.members[owner].id]
	graft := wire.PushVersion{Owner: n.members[owner].id.Short(), Version: version}
	n.members[i].Receive(n.members[by].id, &wire.PushFrame{Grafts: []wire.PushVersion{graft}}, n.now)
}

// acknowledgeAfter answers the open requests of member i after a delay.
func (n *network) acknowledgeAfter(i int, delay time.Duration) {
	n.now = n.now.Add(delay)
	m := n.members[i]
	for _, l := range m.links {
		m.Receive(l.peer, &wire.PushFrame{Ack: l.flow.Asked}, n.now)
	}
}

// overload gives all links of member i a long queue.
func (n *network) overload(i int) {
	m := n.members[i]
	m.updateLinks(n.now)
	for delay := range time.Duration(12) {
		for _, l := range m.links {
			l.flow.Ask(0, n.now)
		}
		n.acknowledgeAfter(i, min(delay, 1)*3*flow.Slack)
	}
}

func TestAMessageThatHasBypassedBothParentsGoesBackToTheFirst(t *testing.T) {
	n := diamond()
	first, second := n.parents(3, 0)
	require.NotContains(t, n.pass(3, 0, second), first)
	require.NotContains(t, n.pass(3, 0, first), first)
	require.Contains(t, n.pass(3, 0, 5), first, "the whole branch may lack it")
	n.overload(3)
	require.Equal(t, []int{4}, n.pass(3, 0, 5), "the parent is only late")
}

func TestAnOverloadedNodeSendsNoSecondCopies(t *testing.T) {
	n := diamond()
	_, second := n.parents(3, 0)
	require.Contains(t, n.pass(second, 0, 0), 3)
	n.overload(second)
	require.Empty(t, n.pass(second, 0, 0))
}

func TestGraftsEndWhenAMemberLeavesTheTree(t *testing.T) {
	n := diamond()
	n.quiet = true
	n.pass(3, 0, 1)
	n.graft(3, 5, 0)
	n.now = n.now.Add(time.Second)
	n.avoid(4)
	n.avoid(5, 0)
	require.Contains(t, n.pass(3, 0, 1), 5, "the graph has only changed")

	n.now = n.now.Add(time.Second)
	n.graph.Set(n.members[4].id, graph.List{})
	require.NotContains(t, n.pass(3, 0, 1), 5)
}

func TestRoutesAreBoundedAndEndWhenIdle(t *testing.T) {
	n := newNetwork(1)
	m := n.members[0]
	for i := range wire.MaxOwners + 1 {
		var owner wire.ID
		binary.BigEndian.PutUint64(owner[:], uint64(i))
		require.Equal(t, i < wire.MaxOwners, m.route(owner, n.now) != nil)
	}
	require.NotNil(t, m.route(wire.ID{}, n.now.Add(routeIdle)))
	require.Nil(t, m.route(wire.ID{31: 1}, n.now), "another owner has this short ID")
	m.Offer(wire.ID{31: 1}, 0, wire.ID{}, n.now)
	m.DropIdle(n.now.Add(routeIdle + time.Second))
	require.Len(t, m.routes, 1)
}

func TestChangesWithoutMessagesGoToChildrenAsOneUpdate(t *testing.T) {
	n := diamond()
	m, owner := n.members[3], n.members[0].id
	m.held[owner] = 9
	m.Offer(owner, 4, n.members[1].id, n.now)
	m.Offer(owner, 7, n.members[1].id, n.now)
	require.Len(t, m.unrouted, 1)
	frames := m.Frames(n.now)
	require.Len(t, frames, 1)
	require.Equal(t, n.members[4].id, frames[0].To)
	require.EqualValues(t, 4, frames[0].Updates[0].Previous)

	m.Offer(owner, 8, n.members[4].id, n.now)
	require.Empty(t, n.receivers(3), "the child has sent them")
	m.held[n.members[4].id] = 1
	m.Offer(n.members[4].id, 0, n.members[1].id, n.now)
	n.graph.Set(n.members[4].id, graph.List{})
	n.now = n.now.Add(time.Second)
	require.NotContains(t, n.receivers(3), 4, "their owner")
}

func TestWhoGetsTheChangesOfAPeerOutsideTheGraph(t *testing.T) {
	n := diamond()
	n.graph.Set(n.members[4].id, graph.List{})
	require.Equal(t, []int{1, 2}, n.pass(3, 4, 4), "a flood uses only edges")
	require.Contains(t, n.pass(3, 0, 1), 4)
}

func TestMessagesThatExpireBeforeTheyAreRoutedAreNotSent(t *testing.T) {
	n := diamond()
	owner := n.members[0].id
	for _, m := range n.members[1:3] {
		m.take(messageOf(owner, 1), owner, n.now)
		m.take(messageOf(owner, 2), owner, n.now)
		require.Len(t, m.unrouted, 1)
		m.Expire(n.now.Add(2 * KeepFor))
		require.Empty(t, n.receivers(numberOf(m.id)))
	}
}

func TestASuspectGetsNoCopies(t *testing.T) {
	n := diamond()
	n.members[3].node.Holds = func(id wire.ID) bool { return id != n.members[4].id }
	require.NotContains(t, n.pass(3, 0, 1), 4)
}

func TestOnlyABusyTopicWithPeersIsActive(t *testing.T) {
	alone, quiet, busy := newNetwork(1), diamond(), diamond()
	quiet.quiet = true
	for n, active := range map[*network]bool{alone: false, quiet: false, busy: true} {
		n.pass(0, 0, 0)
		require.Equal(t, active, n.members[0].Active(n.now))
	}
}

func TestAFullLinkHasOneFrameInFlightAndAfterATimeoutOneMessage(t *testing.T) {
	n := newGraph(2, [2]int{0, 1})
	n.quiet, n.padding = true, 4000
	for _, delay := range []time.Duration{0, 2 * flow.FullAfter} {
		require.NotEmpty(t, n.pass(0, 0, 0))
		n.acknowledgeAfter(0, delay)
	}
	require.NotEmpty(t, n.pass(0, 0, 0))
	for range 3 {
		require.Empty(t, n.pass(0, 0, 0))
	}
	n.now = n.now.Add(flow.AskTimeout)
	require.Len(t, n.members[0].Frames(n.now)[0].Messages, 1)
	n.acknowledgeAfter(0, 0)
	require.Len(t, n.members[0].Frames(n.now)[0].Messages, 2)
}

func TestALeafWithABacklogServesOnlyItsOutlet(t *testing.T) {
	n := newGraph(4, [2]int{0, 1}, [2]int{0, 2}, [2]int{0, 3}, [2]int{1, 2})
	n.quiet = true
	n.avoid(0, 2, 3)
	m := n.members[0]
	require.Equal(t, []int{1, 3}, n.pass(0, 0, 0), "member 3 has no other path")
	n.graft(0, 2, 0)
	m.node.Writable = func(wire.ID) bool { return false }
	require.Empty(t, n.pass(0, 0, 0))

	m.SendsBacklog(n.now)
	m.Expire(n.now)
	m.node.Writable = func(wire.ID) bool { return true }
	require.Equal(t, []int{1, 3}, n.receivers(0), "what was queued for member 2 is dropped")
	require.Equal(t, []int{1, 3}, n.pass(0, 0, 0), "and so is its graft")
	for _, f := range m.Frames(n.now.Add(time.Second)) {
		require.Empty(t, f.Haves)
	}

	n.now = n.now.Add(graftFor)
	m.Expire(n.now)
	n.graft(0, 2, 0)
	require.Contains(t, n.pass(0, 0, 0), 2)
}

func TestALeafPushesNothingToAPeerThatWaitsForALongTransfer(t *testing.T) {
	n := newGraph(3, [2]int{0, 1}, [2]int{0, 2})
	n.quiet = true
	m := n.members[0]
	require.Equal(t, []int{1, 2}, n.pass(0, 0, 0))
	shed := func() []bool {
		m.Expire(n.now)
		return []bool{m.links[0].shed, m.links[1].shed}
	}
	sendBacklog := func(took time.Duration) {
		m.SendsBacklog(n.now)
		for end := n.now.Add(took); n.now.Before(end); m.SendsBacklog(n.now) {
			n.now = n.now.Add(transferIdle / 2)
		}
	}

	m.LacksBacklog(m.links[0].peer)
	sendBacklog(transferIdle)
	require.Equal(t, []bool{false, false}, shed(), "a short transfer holds nothing back")
	sendBacklog(transferIdle)
	require.Equal(t, []bool{true, false}, shed(), "the peer without a gap still gets the changes")
	n.now = n.now.Add(transferIdle)
	require.Equal(t, []bool{false, false}, shed(), "the transfer has ended")
	sendBacklog(transferIdle)
	require.Equal(t, []bool{false, false}, shed(), "fetching what was held back holds nothing back")

	n.now = n.now.Add(graftFor)
	m.Expire(n.now)
	sendBacklog(2 * transferIdle)
	require.Equal(t, []bool{false, false}, shed(), "a later transfer is for another peer")
}
