package graph

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/globe"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

const ms = time.Millisecond

func idOf(member int) (id wire.ID) {
	binary.BigEndian.PutUint64(id[:], uint64(member+1)*0x9e3779b97f4a7c15)
	return id
}

func everyMember(wire.ID) bool { return true }

// lists holds the list of each member, by number.
type lists []List

// claim adds one end's claim about a connection.
func (ls lists) claim(from, to int, roundTrip time.Duration) {
	if _, listed := ls[from].Find(idOf(to).Short()); listed || from == to || len(ls[from].Peers) == MaxPeers {
		return
	}
	ls[from].Peers = append(ls[from].Peers, Peer{ID: idOf(to).Short(), RoundTrip: Round(roundTrip)})
	slices.SortFunc(ls[from].Peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
}

func (ls lists) connect(a, b int, roundTrip time.Duration) {
	ls.claim(a, b, roundTrip)
	ls.claim(b, a, roundTrip)
}

func (ls lists) graph() *Graph {
	g := &Graph{}
	for member, list := range ls {
		g.Set(idOf(member), list)
	}
	return g
}

// worldwide returns members at 12 sites, each of which has connected to eight random others.
func worldwide(size int, rng *rand.Rand) lists {
	ls, world := make(lists, size), globe.New(1, globe.MaxSites)
	for a := range size {
		for range 8 {
			b := rng.IntN(size)
			ls.connect(a, b, 2*world.OneWay(a, b))
		}
	}
	return ls
}

func TestEveryMemberHasOneParentAndOneSecondParentWhateverTheOrderOfTheLists(t *testing.T) {
	const size = 60
	rng := rand.New(rand.NewPCG(1, 2))
	ls, earlier := worldwide(size, rng), worldwide(size, rng)
	var views []View
	for self := range size {
		g := &Graph{}
		for _, history := range []lists{earlier, make(lists, size/2), ls} {
			for _, member := range rng.Perm(len(history)) {
				g.Set(idOf(member), history[member])
			}
		}
		views = append(views, g.View(idOf(self), everyMember))
	}
	for owner := range size {
		parents, senders, seconds := map[wire.ID]wire.ID{}, map[wire.ID]wire.ID{}, map[wire.ID]int{}
		for self, view := range views {
			place, inTree := view.Place(idOf(owner))
			require.True(t, inTree)
			if self != owner {
				parents[idOf(self)] = place.Parent
			}
			for _, c := range place.Children {
				if c.Second {
					seconds[c.ID]++
					continue
				}
				require.NotContains(t, senders, c.ID)
				senders[c.ID] = idOf(self)
			}
		}
		require.Equal(t, parents, senders)
		for member := range parents {
			require.Equal(t, 1, seconds[member])
		}
	}
}

func TestRoundTripIsThatOfTheShortestPath(t *testing.T) {
	const hop = time.Duration(hopCost) * ms
	for name, c := range map[string]struct {
		change func(lists)
		holds  func(wire.ID) bool
		want   time.Duration
	}{
		"direct":                       {change: func(ls lists) { ls.connect(0, 2, 60*ms) }, want: 60*ms + hop},
		"a detour is shorter":          {change: func(ls lists) { ls.connect(0, 2, 200*ms) }, want: 80*ms + 2*hop},
		"only one end lists the other": {change: func(ls lists) { ls.claim(0, 2, 0) }, want: 80*ms + 2*hop},
		"one end claims less": {
			change: func(ls lists) { ls.claim(0, 2, 0); ls.claim(2, 0, 60*ms) }, want: 60*ms + hop,
		},
		"the detour is avoided": {
			change: func(ls lists) { ls[0].Peers[0].Avoid = true; ls.connect(0, 2, 900*ms) }, want: 900*ms + hop,
		},
		"the detour lacks the topic": {
			change: func(ls lists) { ls.connect(0, 2, 200*ms) }, holds: func(id wire.ID) bool { return id != idOf(1) }, want: 200*ms + hop,
		},
	} {
		ls := make(lists, 3)
		ls.connect(0, 1, 40*ms)
		ls.connect(1, 2, 40*ms)
		c.change(ls)
		if c.holds == nil {
			c.holds = everyMember
		}
		got, _ := ls.graph().View(idOf(0), c.holds).RoundTrip(idOf(2))
		require.Equal(t, c.want, got, name)
	}
}

func TestSecondParentIsInAnotherBranchEvenIfThatIsLonger(t *testing.T) {
	const owner, gateway, sibling, child, remote = 0, 1, 2, 3, 4
	ls := make(lists, 5)
	ls.connect(owner, gateway, 100*ms)
	ls.connect(gateway, sibling, 0)
	ls.connect(gateway, child, 0)
	ls.connect(sibling, child, 0)
	ls.connect(owner, remote, 80*ms)
	ls.connect(remote, child, 80*ms)
	place, _ := ls.graph().View(idOf(remote), everyMember).Place(idOf(owner))
	require.Equal(t, []Child{{ID: idOf(child), Second: true}}, place.Children)
}

func TestAnOutdatedViewSurvivesChangesOfTheGraph(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	g := worldwide(20, rng).graph()
	view := g.View(idOf(0), everyMember)
	for member, list := range worldwide(40, rng) {
		g.Set(idOf(member), list)
	}
	_, inTree := view.Place(idOf(30))
	require.False(t, inTree)
	g.Retain(func(id wire.ID) bool { return id != idOf(0) })
	_, inTree = view.Place(idOf(1))
	require.False(t, inTree)
	require.Equal(t, 39, g.Len())
}

func TestDecodeAcceptsOnlyAWellFormedListOfTheCurrentGeneration(t *testing.T) {
	list := List{TakesShortcuts: true, Peers: []Peer{{ID: 1, RoundTrip: 40 * ms, Avoid: true}, {ID: 2, Shortcut: true}}}
	encoded := list.Encode(7)
	require.Equal(t, []byte{
		0, 0, 0, 0, 0, 0, 0, 7, 1,
		0, 0, 0, 0, 0, 0, 0, 1, 10, 1,
		0, 0, 0, 0, 0, 0, 0, 2, 0, 2,
	}, encoded)
	require.Equal(t, list, Decode(encoded, 7))

	var long List
	for i := range wire.ShortID(MaxPeers + 1) {
		long.Peers = append(long.Peers, Peer{ID: i})
	}
	for name, value := range map[string][]byte{
		"empty":              nil,
		"truncated":          encoded[:len(encoded)-1],
		"earlier generation": list.Encode(6),
		"repeated peer":      List{Peers: []Peer{{ID: 1}, {ID: 1}}}.Encode(7),
		"too long":           long.Encode(7),
	} {
		require.Zero(t, Decode(value, 7), name)
	}
}

// BenchmarkTenThousandMembers measures each step that runs on a node's event loop.
func BenchmarkTenThousandMembers(b *testing.B) {
	const size = 10_000
	rng := rand.New(rand.NewPCG(1, 2))
	ls := worldwide(size, rng)
	g := ls.graph()
	view := g.View(idOf(0), everyMember)
	b.Run("new list", func(b *testing.B) {
		for b.Loop() {
			member := 1 + rng.IntN(size-1)
			ls[member].TakesShortcuts = !ls[member].TakesShortcuts
			g.Set(idOf(member), ls[member])
		}
	})
	b.Run("view", func(b *testing.B) {
		for b.Loop() {
			g.View(idOf(0), everyMember)
		}
	})
	b.Run("tree", func(b *testing.B) {
		for b.Loop() {
			view.Place(idOf(rng.IntN(size)))
		}
	})
	b.Run("candidates for shortcuts", func(b *testing.B) {
		for b.Loop() {
			view.ShortcutCandidates()
		}
	})
}

func TestAnEdgeIsAvoidedIfEitherEndSaysSoWhicheverListArrivesLast(t *testing.T) {
	for avoider := range 2 {
		ls := make(lists, 2)
		ls.connect(0, 1, 20*ms)
		ls[avoider].Peers[0].Avoid = true
		path, _ := ls.graph().View(idOf(0), everyMember).RoundTrip(idOf(1))
		require.Greater(t, path, avoidCost.duration())
	}
}

func TestPeersOnOneSiteAreEquallyNear(t *testing.T) {
	require.Zero(t, Round(Near-time.Microsecond))
	require.Equal(t, Near, Round(Near))
}
