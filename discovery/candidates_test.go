package discovery

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// These tests use plain strings as peer IDs, because only their order matters. The table's own ID is "m".
var epoch = time.Date(2026, 11, 22, 0, 0, 0, 0, time.UTC)

func newTable(limit int) *candidates {
	cfg := DefaultConfig()
	cfg.Candidates = limit
	table := newCandidates("m", cfg, rand.New(rand.NewPCG(1, 2)))
	table.dialsFirst = func(self, other peer.ID) bool { return self < other }
	return table
}

func info(id string, ports ...int) peer.AddrInfo {
	i := peer.AddrInfo{ID: peer.ID(id)}
	for _, p := range ports {
		i.Addrs = append(i.Addrs, ma.StringCast(fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", p)))
	}
	return i
}

func none(peer.ID) link { return disconnected }

func everyone(*candidate) bool { return true }

// only reports every peer as connected except id.
func only(id peer.ID) links {
	return func(other peer.ID) link {
		if other == id {
			return disconnected
		}
		return inbound
	}
}

func ids(infos []peer.AddrInfo) []string {
	out := []string{}
	for _, i := range infos {
		out = append(out, string(i.ID))
	}
	return out
}

func TestChoiceOfNeighboursIgnoresTheOrderOfIDs(t *testing.T) {
	const nodes, dials = 128, 6
	name := func(i int) string { return fmt.Sprintf("peer-%03d", i) }
	dialled := map[string]int{}
	for i := range nodes {
		table := newCandidates(peer.ID(name(i)), DefaultConfig(), rand.New(rand.NewPCG(uint64(i), 0)))
		for j := range nodes {
			if other := info(name(j), 1); j != i {
				require.NotEqual(t, dialsFirst(table.self, other.ID), dialsFirst(other.ID, table.self))
				table.offer(other, epoch)
			}
		}
		chosen := ids(table.next(dials, epoch, none, everyone))
		require.Len(t, chosen, dials)
		for _, id := range chosen {
			dialled[id]++
		}
	}
	var byQuarter [4]int
	for i := range nodes {
		byQuarter[i*4/nodes] += dialled[name(i)]
	}
	for _, count := range byQuarter {
		require.InEpsilon(t, nodes*dials/4, count, 0.25, "dials by quarter of the IDs: %v", byQuarter)
	}
}

func TestOneNodeOfAPairWaitsForTheOthersDial(t *testing.T) {
	table := newTable(16)
	table.offer(info("a", 1), epoch) // "a" sorts before "m", so it dials first and this node waits
	table.offer(info("z", 1), epoch)
	require.Equal(t, []string{"z"}, ids(table.next(8, epoch, none, everyone)))
	require.Empty(t, table.next(8, epoch.Add(yield-1), none, everyone))
	require.Equal(t, []string{"a"}, ids(table.next(8, epoch.Add(2*yield), none, everyone)))
}

func TestNextReturnsOnlyDueAndDisconnectedCandidates(t *testing.T) {
	table := newTable(16)
	for _, id := range []string{"n", "o", "p", "q"} {
		table.offer(info(id, 1), epoch)
	}
	apartFromN := func(id peer.ID) link {
		if id == "n" {
			return inbound
		}
		return disconnected
	}
	require.Len(t, table.next(2, epoch, apartFromN, everyone), 2)
	require.Len(t, table.next(2, epoch, apartFromN, everyone), 1, "what is being dialled is not taken twice")
	require.Empty(t, table.next(0, epoch, none, everyone))
	require.Empty(t, table.next(-1, epoch, none, everyone))
	at, ok := table.wake(epoch, none)
	require.True(t, ok)
	require.Equal(t, epoch, at)
	_, ok = table.wake(epoch, apartFromN)
	require.False(t, ok)
}

func TestFailedDialBacksOffEvenIfPeerIsOfferedAgain(t *testing.T) {
	table := newTable(16)
	table.offer(info("z", 1), epoch)
	now := epoch
	for try := range 12 {
		require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)), "try %d", try)
		table.dialed("z", false, true, now)
		table.offer(info("z", 1), now)
		at, ok := table.wake(now, none)
		require.True(t, ok)
		retry := min(dialRetry<<try, maxDialRetry)
		require.GreaterOrEqual(t, at.Sub(now), retry/2)
		require.LessOrEqual(t, at.Sub(now), retry)
		require.Empty(t, table.next(1, at.Add(-1), none, everyone))
		now = at
	}
	table.next(1, now, none, everyone)
	table.dialed("z", true, true, now)
	table.met("z", "10.0.0.0/16", now)
	now = now.Add(conns.Steady)
	table.lost(info("z", 1), now)
	require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)), "after a success the count starts anew")
}

func TestCandidateWithFewestFailuresIsDialledFirst(t *testing.T) {
	table := newTable(16)
	for _, id := range []string{"n", "o", "p"} {
		table.offer(info(id, 1), epoch)
	}
	table.next(3, epoch, none, everyone)
	table.dialed("n", false, true, epoch)
	table.dialed("o", true, true, epoch)
	table.dialed("p", false, true, epoch)
	table.next(2, epoch.Add(time.Minute), only("p"), everyone)
	table.dialed("p", false, true, epoch.Add(time.Minute))
	require.Equal(t, []string{"o", "n", "p"}, ids(table.next(3, epoch.Add(time.Hour), none, everyone)))
}

func TestOfferedAddressesAreMergedAndBounded(t *testing.T) {
	table := newTable(16)
	for port := 1; port <= 100; port++ {
		table.offer(info("z", port, 1), epoch)
	}
	taken := table.next(1, epoch, none, everyone)
	require.Len(t, taken[0].Addrs, maxCandidateAddrs)
	require.Equal(t, info("z", 100, 1, 99).Addrs, taken[0].Addrs[:3], "the newest first")
}

func TestFloodOfOffersEvictsNoProvenPeer(t *testing.T) {
	table := newTable(16)
	table.lost(info("proven", 1), epoch)
	for i := range 10 {
		id := fmt.Sprintf("old-%d", i)
		table.offer(info(id, 1), epoch)
	}
	table.next(16, epoch, none, everyone)
	for i := range 10 { // old-3 fails first, then the others
		table.dialed(peer.ID(fmt.Sprintf("old-%d", (i+3)%10)), false, true, epoch.Add(time.Duration(i)*time.Second))
	}
	table.dialed("proven", false, true, epoch)

	for i := range 6 { // 5 fit; the 6th evicts the candidate that failed first
		table.offer(info(fmt.Sprintf("new-%d", i), 1), epoch)
	}
	require.Len(t, table.byPeer, 16)
	require.NotContains(t, table.byPeer, peer.ID("old-3"))
	for i := range 10_000 {
		table.offer(info(fmt.Sprintf("flood-%d", i), 1), epoch)
		require.LessOrEqual(t, len(table.byPeer), 16)
	}
	require.Contains(t, table.byPeer, peer.ID("proven"))
	require.Equal(t, uint64(1+10_000), table.evicted)
}

// chooseNow makes id a chosen neighbour.
func (t *candidates) chooseNow(id string, now time.Time) {
	t.offer(info(id, 1), now)
	t.byPeer[peer.ID(id)].dialing = true
	t.dialed(peer.ID(id), true, true, now)
}

func TestRepairRedialsLostChosenNeighbourDespiteBackoff(t *testing.T) {
	table := newTable(16)
	table.offer(info("never-met", 1), epoch)
	require.Empty(t, table.repair(epoch, none))
	table.lost(info("came-and-went", 1), epoch)
	require.Empty(t, table.repair(epoch, none), "who chose this node comes back by itself")
	table.chooseNow("lost", epoch)
	table.lost(info("lost", 1), epoch)
	require.Empty(t, table.repair(epoch, func(peer.ID) link { return inbound }), "it is back")
	for range 20 {
		require.Equal(t, []string{"lost"}, ids(table.repair(epoch, none)))
		require.Empty(t, table.repair(epoch, none), "one dial at a time")
		table.dialed("lost", false, true, epoch)
	}
}

func TestRepairRedialsAnyFormerNeighbourAfterADayOfIsolation(t *testing.T) {
	table := newTable(16)
	table.lost(info("came-and-went", 1), epoch)
	table.next(1, epoch.Add(time.Hour), none, everyone)
	table.dialed("came-and-went", false, true, epoch.Add(time.Hour))
	require.Empty(t, table.repair(epoch.Add(forgetAfter), none))
	now := epoch.Add(forgetAfter + 1)
	table.forget(now, none)
	require.Empty(t, table.next(1, now, none, everyone))
	table.lost(info("neighbour", 2), now)
	require.Empty(t, table.repair(now, only("came-and-went")), "not alone")
	require.Equal(t, []string{"came-and-went"}, ids(table.repair(now, none)))
}

func TestRepairBacksOffFromPeerThatDisconnectsImmediately(t *testing.T) {
	table := newTable(16)
	now := epoch
	table.chooseNow("let-go", now)
	for round := range 4 { // reached, and let go again at once
		table.lost(info("let-go", 1), now)
		require.Equal(t, []string{"let-go"}, ids(table.repair(now, none)))
		table.dialed("let-go", true, true, now)
		table.lost(info("let-go", 1), now)
		pause := repairRetry << round
		require.Empty(t, table.repair(now.Add(pause-1), none))
		now = now.Add(pause)
	}

	table = newTable(16)
	table.met("z", "10.0.0.0/16", epoch.Add(-conns.Steady))
	table.lost(info("z", 1), epoch)
	require.Len(t, table.next(1, epoch, none, everyone), 1)
	table.dialed("z", true, true, epoch)
	table.lost(info("z", 1), epoch)
	require.Equal(t, []string{"z"}, ids(table.repair(epoch, none)), "an ordinary dial is not a repair")
}

func TestOnlyUnusedOutboundConnectionsAreDroppable(t *testing.T) {
	table := newTable(16)
	links := map[peer.ID]link{}
	connect := func(id string, how link) {
		table.met(peer.ID(id), "", epoch)
		links[peer.ID(id)] = how
	}
	for _, id := range []string{"a", "b", "c", "d", "used"} {
		connect(id, outbound)
	}
	connect("came", inbound)
	connect("chosen", outbound)
	table.chooseNow("chosen", epoch)
	spare := func(n int, now time.Time) []peer.ID {
		ids, _ := table.droppable(n, now, func(id peer.ID) link { return links[id] }, func(id peer.ID) bool { return id == "used" })
		return ids
	}
	require.Empty(t, spare(9, epoch.Add(dropAfter-1)), "they may be wanted yet")
	require.Empty(t, spare(-1, epoch.Add(dropAfter)), "there are too few")
	require.Len(t, spare(2, epoch.Add(dropAfter)), 2)
	require.ElementsMatch(t, []peer.ID{"a", "b", "c", "d"}, spare(9, epoch.Add(dropAfter)))

	table.byPeer["chosen"].chosen = false
	table.met("young", "", epoch.Add(dropAfter))
	links["young"] = outbound
	require.ElementsMatch(t, []peer.ID{"a", "b", "c", "d"}, spare(5, epoch.Add(dropAfter)), "an earlier choice outlasts what lookups left")
	require.Contains(t, spare(6, epoch.Add(dropAfter)), peer.ID("chosen"))
}

func TestExcessChosenNeighboursAreReleasedOnceOld(t *testing.T) {
	table := newTable(16)
	for i := range 6 { // as after a partition, when the lost neighbours return alongside their replacements
		table.chooseNow(fmt.Sprint(i), epoch)
	}
	table.droppable(0, epoch.Add(provenAfter-1), none, nil)
	require.Len(t, table.keep(), 6, "they may be all that joins two parts")
	table.droppable(0, epoch.Add(provenAfter), none, nil)
	require.Len(t, table.keep(), table.choices)
}

func TestForgetDropsCandidatesThatAreNoLongerAdvertised(t *testing.T) {
	table := newTable(256)
	table.lost(info("lost first", 1), epoch)
	for i := range maxRemembered {
		table.lost(info(fmt.Sprint(i), 1), epoch.Add(1))
	}
	table.offer(info("heard of", 1), epoch)
	table.offer(info("here", 1), epoch)
	table.offer(info("fresh", 1), epoch.Add(forgetAfter))
	table.forget(epoch.Add(forgetAfter), none)
	require.Len(t, table.byPeer, maxRemembered+4)
	table.forget(epoch.Add(forgetAfter+2), func(id peer.ID) link {
		if id == "here" {
			return outbound
		}
		return disconnected
	})
	require.Len(t, table.byPeer, maxRemembered+2)
	require.NotContains(t, table.byPeer, peer.ID("lost first"))
	require.NotContains(t, table.byPeer, peer.ID("heard of"))
}

func TestLongUnadvertisedPeerIsDialledOnlyByRepair(t *testing.T) {
	table := newTable(16)
	table.chooseNow("z", epoch)
	table.lost(info("z", 1), epoch)
	now := epoch.Add(forgetAfter)
	require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)))
	table.dialed("z", false, true, now)
	now = now.Add(maxDialRetry)
	require.Empty(t, table.next(1, now, none, everyone))
	_, ok := table.wake(now, none)
	require.False(t, ok)
	require.Equal(t, []string{"z"}, ids(table.repair(now, none)))
	table.dialed("z", false, true, now)
	now = now.Add(maxDialRetry)
	table.offer(info("z", 1), now)
	require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)))

	table.dialed("z", true, true, now)
	table.met("z", "10.0.0.0/16", now)
	now = now.Add(2 * forgetAfter)
	require.True(t, table.left("z", now))
	require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)), "it was here until now")
}

func TestTheSameSeedMakesTheSameChoices(t *testing.T) {
	run := func() []string {
		table := newTable(16)
		for i := range 40 {
			table.offer(info(fmt.Sprintf("p-%d", i), 1), epoch)
		}
		return ids(table.next(16, epoch, none, everyone))
	}
	require.Equal(t, run(), run())
}

func TestProvenPeerIsDialledEvenWithEnoughNeighbours(t *testing.T) {
	table := newTable(128)
	connected := map[peer.ID]link{}
	links := func(id peer.ID) link { return connected[id] }
	for i := range 4 { // the full number of chosen neighbours, each in its own group
		id := peer.ID(fmt.Sprintf("n-%d", i))
		table.met(id, fmt.Sprintf("10.%d.0.0/16", i), epoch)
		connected[id] = outbound
	}
	require.Empty(t, table.choose(-100, epoch, links))
	require.True(t, table.satisfied())
	table.restore(Remembered{Info: info("met-before", 1), Alive: epoch.Add(-time.Hour)}, epoch)
	table.restore(Remembered{Info: info("proven", 1), Alive: epoch.Add(-time.Hour), Chosen: true}, epoch)
	require.Equal(t, []string{"proven"}, ids(table.choose(-100, epoch.Add(2*yield), links)))
	table.dialed("proven", false, true, epoch.Add(2*yield))
	require.Empty(t, table.choose(-100, epoch.Add(2*yield), links), "it has a back-off")
	require.Equal(t, []string{"proven"}, ids(table.choose(-100, epoch.Add(time.Minute), links)))

	// Neighbours that have been chosen for long enough become proven, and fill the reserved slots.
	require.Empty(t, table.choose(-100, epoch.Add(provenAfter), links))
	table.dialed("proven", false, true, epoch.Add(provenAfter))
	require.Empty(t, table.choose(-100, epoch.Add(2*provenAfter), links))
}

func TestPeerCachePrefersProvenThenRecentPeers(t *testing.T) {
	table := newTable(128)
	for i, id := range []string{"a", "b", "c"} {
		table.restore(Remembered{Info: info(id, 1), Alive: epoch.Add(time.Duration(i) * time.Minute), Chosen: id == "a"}, epoch)
	}
	table.restore(Remembered{Info: info("m", 1), Alive: epoch}, epoch) // the table's own ID
	table.offer(info("heard-of", 1), epoch)
	table.next(8, epoch.Add(time.Minute), none, func(c *candidate) bool { return c.id == "b" })
	table.dialed("b", false, false, epoch.Add(time.Minute))
	got := table.remembered(epoch, none)
	require.Len(t, got, 3)
	require.Equal(t, []peer.ID{"a", "c", "b"}, []peer.ID{got[0].Info.ID, got[1].Info.ID, got[2].Info.ID})
	require.Equal(t, 1, got[2].Failures)
	require.Equal(t, epoch.Add(time.Minute), got[2].Failed)
}

func TestPeerThatClosesNewConnectionsIsDialledWithBackoff(t *testing.T) {
	for when, says := range map[string]func(*candidates, time.Time){
		"before it says who it is": func(*candidates, time.Time) {},
		"soon": func(table *candidates, now time.Time) {
			table.met("z", "10.0.0.0/16", now)
			table.met("z", "10.0.0.0/16", now.Add(conns.Steady-1)) // every message from the peer calls met
		},
	} {
		t.Run(when, func(t *testing.T) {
			table := newTable(16)
			table.offer(info("z", 1), epoch)
			now := epoch
			for try := range 12 {
				require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)), "try %d", try)
				table.dialed("z", true, true, now)
				says(table, now)
				now = now.Add(conns.Steady - 1)
				table.lost(info("z", 1), now)
				at, ok := table.wake(now, none)
				require.True(t, ok)
				require.GreaterOrEqual(t, at.Sub(now), min(dialRetry<<try, maxDialRetry)/2)
				require.Empty(t, table.next(1, at.Add(-1), none, everyone))
				now = at
			}
			table.met("z", "10.0.0.0/16", now)
			table.lost(info("z", 1), now.Add(conns.Steady))
			require.Equal(t, []string{"z"}, ids(table.next(1, now.Add(conns.Steady), none, everyone)), "it lasted")
		})
	}
}

func TestPeerOfAnotherNetworkIsDialledWithBackoff(t *testing.T) {
	table := newTable(16)
	table.offer(info("z", 1), epoch)
	now := epoch
	for try := range 12 {
		require.Equal(t, []string{"z"}, ids(table.next(1, now, none, everyone)), "try %d", try)
		table.dialed("z", true, false, now)
		at, ok := table.wake(now, none)
		require.True(t, ok)
		require.GreaterOrEqual(t, at.Sub(now), min(dialRetry<<try, maxDialRetry)/2)
		now = at
	}
	table.met("z", "10.0.0.0/16", now) // it later advertises a protocol of this network
	table.lost(info("z", 1), now.Add(conns.Steady))
	require.Equal(t, []string{"z"}, ids(table.next(1, now.Add(conns.Steady), none, everyone)))
}

func TestPeerThatLeavesTheNetworkIsNoLongerChosen(t *testing.T) {
	table := newTable(128)
	links := func(id peer.ID) link { return outbound }
	require.False(t, table.left("z", epoch), "never heard of")
	table.met("z", "10.0.0.0/16", epoch)
	table.pushed(table.byPeer["z"])
	require.Empty(t, table.choose(0, epoch, links))
	require.Equal(t, []peer.ID{"z"}, table.keep())
	require.True(t, table.left("z", epoch))
	require.False(t, table.left("z", epoch))
	require.Empty(t, table.choose(0, epoch, links))
	require.Empty(t, table.keep(), "though it is connected")
	require.False(t, table.view.has("z"))
	table.offer(info("z", 1), epoch)
	require.Equal(t, []Remembered{{Info: info("z", 1), Alive: epoch}}, table.remembered(epoch.Add(time.Minute), links))
	table.met("z", "10.0.0.0/16", epoch)
	require.Empty(t, table.choose(0, epoch, links))
	require.Equal(t, []peer.ID{"z"}, table.keep(), "it is back")
}

func TestFailureCountFromPeerCacheIsClamped(t *testing.T) {
	table := newTable(128)
	for i, failures := range []int{math.MaxInt, math.MinInt} {
		id := peer.ID(fmt.Sprint(i))
		table.restore(Remembered{Info: info(string(id), 1), Alive: epoch, Failures: failures}, epoch)
		table.next(1, epoch.Add(time.Minute), none, func(c *candidate) bool { return c.id == id })
		require.NotPanics(t, func() { table.dialed(id, false, false, epoch.Add(time.Minute)) })
	}
}

func TestCompactionMovesCandidatesWithoutChangingThem(t *testing.T) {
	table, untouched := newTable(2*compactThreshold), newTable(2*compactThreshold)
	for i := range compactThreshold {
		table.offer(info(fmt.Sprint(i), 1, 2), epoch)
		untouched.offer(info(fmt.Sprint(i), 1, 2), epoch)
	}
	moves := func(after time.Duration) bool {
		before := &table.byPeer["0"].unsigned[0][0]
		table.compact(epoch.Add(after))
		return before != &table.byPeer["0"].unsigned[0][0]
	}
	require.True(t, moves(compactEvery))
	require.False(t, moves(2*compactEvery-time.Second))
	table.offer(info("new", 1), epoch.Add(2*compactEvery))
	untouched.offer(info("new", 1), epoch.Add(2*compactEvery))
	require.True(t, moves(2*compactEvery), "also while candidates arrive")
	require.Same(t, table.byPeer["0"], table.order[table.position("0")])
	require.Equal(t, untouched.byPeer, table.byPeer)
}

// A laptop joins, and moves to another network a second later. Its neighbour would declare it dead during the backoff.
func TestNetworkChangeEndsTheBackoffAfterAShortConnection(t *testing.T) {
	table, lostAt := newTable(8), epoch.Add(time.Second)
	table.offer(info("z", 1), epoch)
	table.met("z", groupOf(info("z", 1).Addrs[0]), epoch)
	table.lost(info("z", 1), lostAt)
	require.Empty(t, table.next(1, lostAt.Add(yield), none, everyone))

	table.retrySoon(lostAt)
	require.Equal(t, []string{"z"}, ids(table.next(1, lostAt.Add(yield), none, everyone)))
}

func TestLastNeighbourThatKeepsClosingConnectionsIsDialledWithBackoff(t *testing.T) {
	table := newTable(8)
	table.offer(info("z", 1), epoch)
	connectAndLose := func(now time.Time) {
		table.met("z", groupOf(info("z", 1).Addrs[0]), now)
		table.lost(info("z", 1), now)
		table.lostLast("z", now)
	}

	connectAndLose(epoch)
	require.Equal(t, []string{"z"}, ids(table.next(1, epoch, none, everyone)))
	table.dialed("z", true, true, epoch)

	connectAndLose(epoch)
	require.Empty(t, table.next(1, epoch.Add(dialRetry-1), none, everyone))
}

func TestDepartedPeersShareTheRepairDialsUntilTheyReturn(t *testing.T) {
	table := newTable(16)
	connected := func(id peer.ID) link {
		if id == "stays" {
			return inbound
		}
		return disconnected
	}
	table.met("stays", "", epoch)
	table.offer(info("never-met", 1), epoch)
	table.lost(info("visitor", 2), epoch)
	table.chooseNow("chosen", epoch)
	table.lost(info("chosen", 3), epoch.Add(time.Second))
	for _, id := range []peer.ID{"never-met", "visitor", "chosen"} {
		table.setDeparted(id, true, epoch)
	}
	now := epoch.Add(time.Minute)
	require.Empty(t, table.next(3, now, connected, everyone))
	_, wakes := table.wake(now, connected)
	require.False(t, wakes)

	for _, id := range []peer.ID{"chosen", "visitor"} {
		require.Equal(t, []string{string(id)}, ids(table.repair(now, connected)))
		table.dialed(id, false, true, now)
	}
	require.Empty(t, table.repair(now, connected), "both are backing off")

	now = now.Add(time.Minute)
	require.Equal(t, []string{"chosen"}, ids(table.next(3, now, func(peer.ID) link { return disconnected }, func(c *candidate) bool {
		return c.id != "stays"
	})), "a node that is alone awaits those that it had chosen")
	table.setDeparted("never-met", false, now)
	require.Equal(t, []string{"never-met"}, ids(table.next(3, now, connected, everyone)))
}
