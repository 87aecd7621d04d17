package tree

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/graph"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

func TestEachLargeChangeArrivesOnce(t *testing.T) {
	for _, size := range []int{3, 20, 100} {
		n := newOverlay(size)
		n.padding = secondCopyBytes
		for i := range size {
			n.write(i, 20*time.Millisecond)
			require.Zero(t, n.behind(i, 1))
		}
		n.run(2 * time.Second)
		require.Equal(t, size*(size-1), n.updates)
		require.Empty(t, n.queue, "nothing is sent or scheduled without changes")
	}
}

func TestSecondCopiesAreSentOnlyWhereTheyAreWorthTheirCost(t *testing.T) {
	const size = 40
	for name, c := range map[string]struct {
		quiet, waitsForCPU bool
		padding, copies    int
	}{
		"busy topic":                {copies: 2},
		"busy topic, short of CPU":  {waitsForCPU: true, copies: 1},
		"quiet topic, short of CPU": {quiet: true, waitsForCPU: true, copies: 2},
		"a value of 15 kB":          {padding: 15_000, copies: 2},
		"large message":             {quiet: true, padding: secondCopyBytes, copies: 1},
	} {
		n := newOverlay(size)
		n.quiet, n.padding = c.quiet, c.padding
		if c.waitsForCPU {
			n.waitForCPU()
		}
		n.write(0, 2*time.Second)
		require.Zero(t, n.behind(0, 1), name)
		require.LessOrEqual(t, n.updates, c.copies*(size-1), name)
		require.Greater(t, n.updates, c.copies*(size-1)*3/4, name) // a second parent sends nothing to the peer that has reached it first
	}
}

func TestSecondParentsPassAnyFrozenMemberBeforeARepair(t *testing.T) {
	const size = 60
	for frozen := 1; frozen < size; frozen++ {
		n := newOverlay(size)
		n.quiet, n.members[frozen].frozen = true, true
		n.write(0, GraftAfter/2)
		require.Zero(t, n.behind(0, 1), "member %d is frozen", frozen)
	}
}

func TestGraftsGoAroundFrozenMembersAndEndAfterTheyThaw(t *testing.T) {
	n := newOverlay(200)
	n.write(0, KeepFor)
	copies := n.updates
	frozen := n.members[0].peers[:3]
	for _, child := range frozen {
		n.members[numberOf(child)].frozen = true
	}
	n.write(0, 50*time.Millisecond)
	require.NotZero(t, n.behind(0, 2), "both parents of some members are behind the frozen ones")
	for range 7 {
		n.write(0, 50*time.Millisecond)
	}
	require.Zero(t, n.behind(0, 5), "after four rounds of announcements and the wait for a graft")
	n.settle()
	n.write(0, 30*time.Millisecond)
	require.Zero(t, n.behind(0, 34), "the grafted links deliver without a repair")

	for _, child := range frozen {
		n.members[numberOf(child)].frozen = false
	}
	for range 4 {
		n.write(0, graftFor)
	}
	n.updates = 0
	n.write(0, time.Second)
	require.Equal(t, copies, n.updates)
}

func TestMembersOutsideTheGraphGetAndSendChangesWithoutARepair(t *testing.T) {
	for name, outside := range map[string][]int{"one": {5}, "some": {1, 2, 3, 4, 5, 6, 7}, "all": rand.Perm(30)} {
		n := newOverlay(30)
		for _, i := range outside {
			n.graph.Set(n.members[i].id, graph.List{})
		}
		for writer := range n.members {
			n.write(writer, GraftAfter/2)
			require.Zero(t, n.behind(writer, 1), "%s outside, writer %d", name, writer)
		}
	}
}

func TestAConnectionOutsideTheGraphCarriesNoDuplicates(t *testing.T) {
	n := newOverlay(20)
	n.padding = secondCopyBytes
	for i := range 10 {
		n.connect(i, 10+i)
	}
	n.write(1, 2*time.Second)
	require.Equal(t, 19, n.updates)
}

func TestTheWaitBeforeAGraftGrowsWithTheRoundTrip(t *testing.T) {
	for _, distance := range []time.Duration{0, 100 * time.Millisecond} {
		n := newNetwork(2)
		n.connect(0, 1)
		n.distance = distance
		n.publish()
		m, due := n.members[0], n.now.Add(GraftAfter+2*distance)
		m.Receive(n.members[1].id, &wire.PushFrame{Haves: []wire.PushVersion{{Owner: 7, Version: 1}}}, n.now)
		require.Empty(t, m.Frames(due.Add(-time.Millisecond)))
		require.Len(t, m.Frames(due), 1)
	}
}

func TestOnlyAParentThatDropsMessagesIsFailing(t *testing.T) {
	n := newOverlay(30)
	n.quiet = true
	dropper := n.members[numberOf(n.members[0].peers[0])]
	dropper.tamper = func(f *wire.PushFrame) { f.Messages = nil }
	for range int(KeepFor.Seconds()) + failingAfter + 1 {
		n.write(0, time.Second)
		for _, m := range n.members {
			m.Expire(n.now)
		}
	}
	accusers := 0
	for _, m := range n.members {
		for _, peer := range m.peers {
			if m.Failing(peer) {
				require.Equal(t, dropper.id, peer)
				accusers++
			}
		}
	}
	require.Positive(t, accusers)
}

func TestATreeFollowsAChangeThatCameJustAfterTheViewWasComputed(t *testing.T) {
	n := newOverlay(100)
	m, suspect := n.members[0], n.members[0].peers[0]
	m.View(n.now)
	m.node.Holds = func(id wire.ID) bool { return id != suspect }
	m.node.Membership = func() uint64 { return 2 }
	n.write(0, time.Second)
	require.Equal(t, 100, m.routes[m.id.Short()].place.Members)
	n.write(0, 0)
	require.Equal(t, 99, m.routes[m.id.Short()].place.Members)
}

func TestOneCallOfFramesComputesFewTreesOfALargeNetwork(t *testing.T) {
	const writers = 20
	n := newOverlay(searchBudget)
	m := n.members[0]
	for _, writer := range n.members[1 : 1+writers] {
		m.take(messageOf(writer.id, 1), m.peers[0], n.now)
	}
	for left := writers - 1; left > 0; left-- {
		m.Frames(n.now)
		require.Len(t, m.unrouted, left)
		require.Equal(t, n.now, m.Next())
	}
}

func TestALargeNetworkKeepsItsTreesForAWhileAfterTheGraphHasChanged(t *testing.T) {
	n := newOverlay(2000)
	m := n.members[0]
	searchesAfter := func(d time.Duration) bool {
		n.now = n.now.Add(d)
		n.write(0, 0)
		return m.searched > 0
	}
	require.True(t, searchesAfter(0))
	n.graph.Set(n.members[1].id, graph.List{})
	require.False(t, searchesAfter(1000*outdatedPerMember))
	require.True(t, searchesAfter(1000*outdatedPerMember))
	require.False(t, searchesAfter(time.Minute), "the graph has not changed again")
}

func TestEveryLeafOfAHubGetsALoneMessageWhileItIsKept(t *testing.T) {
	n := newNetwork(300)
	for leaf := 1; leaf < 300; leaf++ {
		n.connect(0, leaf)
	}
	n.write(0, KeepFor)
	require.Zero(t, n.behind(0, 1))
	n.write(0, 3*time.Millisecond)
	require.Zero(t, n.behind(0, 2), "no leaf has taken the place of another")
}

// medianDelay makes member 0 write that often, and returns the median time until all honest members have a change.
func (n *network) medianDelay(writes wire.Version) time.Duration {
	var delays []time.Duration
	for version := range writes {
		start := n.now
		n.write(0, 0)
		for n.behind(0, version+1) > 0 && n.now.Sub(start) < KeepFor {
			n.run(500 * time.Microsecond)
		}
		delays = append(delays, n.now.Sub(start))
		n.run(100 * time.Millisecond)
	}
	slices.Sort(delays)
	return delays[len(delays)/2]
}

func TestMaliciousMembersAtMostDoubleTheMedianDelay(t *testing.T) {
	if testing.Short() {
		t.Skip("the liars answer each other without end, which takes long")
	}
	const size, writes = 40, 200
	honest := newOverlay(size).medianDelay(writes)
	for name, drops := range map[string]func(wire.Version) bool{
		"always":               func(wire.Version) bool { return true },
		"after a good start":   func(v wire.Version) bool { return v > 4 },
		"every second message": func(v wire.Version) bool { return v%2 == 0 },
	} {
		n := newOverlay(size)
		for _, m := range n.members[size*7/10:] {
			m.tamper = func(f *wire.PushFrame) {
				f.Messages = slices.DeleteFunc(f.Messages, func(m *wire.PushMessage) bool { return drops(updateOf(m).Digest.Version) })
				f.Haves = append(f.Haves, wire.PushVersion{Owner: n.members[0].id.Short(), Version: 1 << 40})
			}
		}
		attacked := n.medianDelay(writes)
		t.Logf("%s: %v instead of %v", name, attacked, honest)
		require.LessOrEqual(t, attacked, 2*honest, name)
		for _, m := range n.members {
			require.Equal(t, versions(writes), m.handed, name)
		}
	}
}

func TestRepeatedGraftsGetEachMessageOnce(t *testing.T) {
	n := newNetwork(2)
	n.connect(0, 1)
	n.settle()
	owner := n.members[0].id.Short()
	for range 10 {
		n.members[0].Receive(n.members[1].id, &wire.PushFrame{Grafts: []wire.PushVersion{{Owner: owner}}}, n.now)
		n.flush(n.members[0])
		n.run(10 * time.Millisecond)
	}
	require.Zero(t, n.updates)
}

func TestAMessageWaitsForItsPredecessorButNotForEver(t *testing.T) {
	n := newNetwork(2)
	m, owner := n.members[0], n.members[1].id
	for _, version := range []wire.Version{3, 1, 5, 2} {
		m.take(messageOf(owner, version), owner, n.now)
	}
	require.Equal(t, versions(3), m.handed)
	m.Expire(n.now.Add(reorderFor))
	m.take(messageOf(owner, 4), owner, n.now.Add(reorderFor))
	require.Equal(t, []wire.Version{1, 2, 3, 5, 4}, m.handed)
}

func TestLargeMessagesOfOneOwnerDoNotDisplaceThoseOfAnother(t *testing.T) {
	n := newNetwork(2)
	m, flooder := n.members[0], n.members[1].id
	n.write(0, 0)
	for _, version := range versions(500) {
		large := messageOf(flooder, version)
		large.Data = append(large.Data, make([]byte, wire.MaxRumor/2)...)
		m.take(large, flooder, n.now)
		require.LessOrEqual(t, m.keptBytes, keepBytes)
	}
	require.Len(t, m.routes[m.id.Short()].messages, 1)
	m.Expire(n.now.Add(2 * KeepFor))
	require.Zero(t, m.keptBytes)
	require.Empty(t, m.recent)
}

func TestALinkThatIsNotAcknowledgedKeepsOneRecordForEachOwner(t *testing.T) {
	n := newNetwork(3)
	n.connect(0, 1)
	n.connect(0, 2)
	n.members[1].frozen = true
	for version := range wire.Version(100) {
		n.write(0, 10*time.Millisecond)
		require.Zero(t, n.behind(0, version+1), "the other link is not delayed")
	}
	n.members[0].Expire(n.now.Add(KeepFor))
	l := n.members[0].byPeer[n.members[1].id]
	require.Empty(t, l.queue)
	require.Len(t, l.unsent, 1)
}

func TestAnnouncementsOfUnknownOwnersAreBounded(t *testing.T) {
	n := newNetwork(2)
	n.connect(0, 1)
	m, rng := n.members[0], rand.New(rand.NewPCG(1, 2))
	m.node.Writable = func(wire.ID) bool { return false }
	for range 5 {
		f := &wire.PushFrame{}
		for range wire.MaxFrameItems {
			v := wire.PushVersion{Owner: wire.ShortID(rng.Uint64()), Version: 1}
			f.Haves, f.Grafts = append(f.Haves, v), append(f.Grafts, v)
		}
		m.Receive(n.members[1].id, f, n.now)
		require.LessOrEqual(t, len(m.links[0].missing), wire.MaxFrameItems)
		n.flush(m)
		n.run(2 * GraftAfter)
	}
	require.Len(t, m.links[0].grafts, wire.MaxFrameItems)
	require.Empty(t, m.routes)
}

func TestAFloodOfAnnouncementsDoesNotHideThoseOfAnotherLink(t *testing.T) {
	n := newNetwork(3)
	n.connect(0, 1)
	n.connect(0, 2)
	m, honest, have := n.members[0], n.members[2].id, wire.PushVersion{Owner: 7, Version: 1}
	m.Receive(n.members[1].id, &wire.PushFrame{Haves: slices.Repeat([]wire.PushVersion{have}, wire.MaxFrameItems)}, n.now)
	m.Receive(honest, &wire.PushFrame{Haves: []wire.PushVersion{have}}, n.now)
	graft := Frame{honest, wire.PushFrame{Topic: "main", Grafts: []wire.PushVersion{{Owner: 7}}}}
	require.Contains(t, m.Frames(n.now.Add(GraftAfter)), graft)
}
