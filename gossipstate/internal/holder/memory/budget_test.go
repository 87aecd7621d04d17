package memory

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/statetest"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var start = statetest.Start

// testBudget is the Budget of a node on the topics main and other.
type testBudget struct {
	*Budget
	t             *testing.T
	pins          map[string]int
	irreplaceable wire.ID
	stopped       map[wire.ID]bool
	silent        map[wire.ID]bool
}

func newBudget(t *testing.T, cfg Config, live liveness.Config) *testBudget {
	table, err := liveness.New(live, wire.ID{}, start)
	require.NoError(t, err)
	cfg.ForgetAfter = live.ForgetAfter
	b := &testBudget{t: t}
	b.Budget = New(cfg, Node{
		Table:         table,
		Access:        func() *gossipstate.Access { return nil },
		Pins:          func(topic string) int { return b.pins[topic] },
		IsMember:      func(owner wire.ID) bool { return table.Status(owner) != 0 },
		Runs:          func(peer wire.ID) bool { return !b.stopped[peer] },
		Silent:        func(peer wire.ID) bool { return b.silent[peer] },
		Established:   func(owner wire.ID) bool { return table.Lived(owner) >= time.Hour },
		Irreplaceable: func(owner wire.ID) bool { return owner == b.irreplaceable },
	})
	for _, name := range []string{wire.Members, "main", "other"} {
		b.Join(name, statetest.New(name), reconcile.NewItems(rand.New(rand.NewPCG(1, 1))))
	}
	return b
}

// addMember adds an owner that was last heard at the start, with a value of the given size on main.
func (b *testBudget) addMember(owner wire.ID, lived time.Duration, size int) {
	statetest.Set(b.topic("main").State, owner, "~/k", strings.Repeat("x", size))
	d := statetest.Set(b.members().State, owner, "k", "")
	b.members().Items.Put(d.Item())
	_, err := b.node.Table.Digest(d, liveness.Arrival{Heard: start}, start)
	require.NoError(b.t, err)
	b.node.Table.Recall(owner, start.Add(-lived))
}

func copyOf(owner wire.ID, size uint64) *wire.Digest {
	return &wire.Digest{Owner: owner, Generation: 1, Version: 2, Entries: 1, Bytes: size}
}

func TestWhichUpdatesFit(t *testing.T) {
	const size = 60_000
	old, young, unknown := wire.ID{1}, wire.ID{2}, wire.ID{3}
	for name, c := range map[string]struct {
		topic         string
		update        *wire.Digest
		free          int
		pins          map[string]int
		follower      bool
		irreplaceable wire.ID
		fits          bool
		evict         []wire.ID
	}{
		"a copy shrinks":                  {topic: "main", update: copyOf(young, 1), fits: true},
		"a young owner grows":             {topic: "main", update: copyOf(young, size+100)},
		"an old owner grows":              {topic: "main", update: copyOf(old, size+100), fits: true, evict: []wire.ID{young}},
		"evicting would not be enough":    {topic: "main", update: copyOf(old, 3*size)},
		"evicting would lose shared keys": {topic: "main", update: copyOf(old, size+100), irreplaceable: young},
		"a follower evicts no owner":      {topic: "main", update: copyOf(old, size+100), follower: true},
		"a member uses the reserve":       {topic: wire.Members, update: copyOf(young, 10_000), fits: true},
		"a member asks for most of it":    {topic: wire.Members, update: copyOf(young, 20_000)},
		"a new owner gets none of it":     {topic: wire.Members, update: copyOf(unknown, 1)},
		"pins fill the free memory":       {topic: "other", update: copyOf(young, 1), free: size, pins: map[string]int{"main": size}},
		"the update may end those pins": {
			topic: "other", update: copyOf(young, 1), free: size, pins: map[string]int{"other": size}, fits: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBudget(t, Config{Follower: c.follower}, liveness.DefaultConfig())
			b.addMember(young, time.Minute, size)
			for i := range byte(10) {
				b.addMember(wire.ID{1, i}, time.Hour, size)
			}
			b.Limit = b.Footprint() + c.free
			b.pins, b.irreplaceable = c.pins, c.irreplaceable

			evict, fits := b.Reserve(c.topic, c.update, start)
			require.Equal(t, c.fits, fits)
			require.Equal(t, c.evict, evict)
		})
	}
}

func TestWhenSilentOwnersAreEvicted(t *testing.T) {
	for name, c := range map[string]struct {
		owners, beatBudget int
		trusted            bool
		kept, evicted      time.Duration
	}{
		"a few owners":                            {owners: 200, kept: 4 * time.Minute, evicted: 6 * time.Minute},
		"their beats take longer to come round":   {owners: 200, beatBudget: 32, kept: 11 * time.Minute, evicted: 14 * time.Minute},
		"a large flood does not stay any longer":  {owners: 3000, kept: 9 * time.Minute, evicted: 12 * time.Minute},
		"a trusted network waits for every owner": {owners: 2000, trusted: true, kept: 14 * time.Minute, evicted: 18 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			live := liveness.DefaultConfig()
			live.BeatBudget = cmp.Or(c.beatBudget, live.BeatBudget)
			b := newBudget(t, Config{Limit: 4 << 20, Trusted: c.trusted}, live)
			for i := range c.owners {
				b.addMember(wire.ID{1, byte(i >> 8), byte(i)}, 0, 1)
			}
			require.Empty(t, b.SilentOwners(start, start.Add(c.kept)))
			require.Len(t, b.SilentOwners(start, start.Add(c.evicted)), c.owners)
		})
	}
}

func TestSilentOwnerThatStaysForItsKeysDoesNotKeepOtherSilentOwners(t *testing.T) {
	b := newBudget(t, Config{Limit: 256 << 10}, liveness.DefaultConfig())
	b.irreplaceable = wire.ID{1}
	b.addMember(b.irreplaceable, 0, 60_000)
	b.addMember(wire.ID{2}, 0, 30_000)

	require.Equal(t, []wire.ID{{2}}, b.SilentOwners(start, start.Add(time.Hour)))
}

// Relays pass on the last beats of a flood minutes after it has ended.
func TestLateRelayedBeatDoesNotPostponeEviction(t *testing.T) {
	const lived, delay = 10 * time.Minute, 4 * time.Minute
	owner, relay := wire.ID{1}, wire.ID{2}
	b := newBudget(t, Config{Limit: 16}, liveness.DefaultConfig())
	chain := liveness.NewChain(owner, 1, [16]byte{}, 1000)
	d := statetest.Set(b.members().State, owner, "k", "")
	d.Generation, d.BeatT0, d.BeatInterval = 1, uint64(start.UnixMilli()), time.Second
	d.BeatAnchor, d.BeatLength = chain.Anchor(), chain.Length()
	_, err := b.node.Table.Digest(d, liveness.Arrival{Heard: start}, start)
	require.NoError(t, err)
	outcome, _, err := b.node.Table.Beat(relay, chain.Beat(uint32(lived/time.Second)), start.Add(lived+delay))
	require.NoError(t, err)
	require.Equal(t, liveness.Fresh, outcome)
	b.flood = flood{from: start, to: start.Add(lived)}

	require.Empty(t, b.SilentOwners(start, start.Add(2*lived-time.Minute)))
	require.Equal(t, []wire.ID{owner}, b.SilentOwners(start, start.Add(2*lived+time.Minute)))
}

func TestARejectedCopyIsRequestedOnceItFits(t *testing.T) {
	owner, peer := wire.ID{1}, wire.ID{2}
	b := newBudget(t, Config{Limit: 10_000}, liveness.DefaultConfig())
	b.addMember(owner, time.Hour, 1)
	b.Reject("main", copyOf(owner, 20_000), peer, false, start)
	require.True(t, b.Rejects("main", owner))
	require.Empty(t, b.TakeFitting())

	b.Limit = 30_000
	require.Equal(t, []Request{{policy.Key{Topic: "main", Owner: owner}, peer}}, b.TakeFitting())
	require.False(t, b.Rejects("main", owner))
	require.True(t, b.Exceeded(), "it is lacking until it has arrived")
}

func TestACopyIsLackingUntilItsRunningSourcesHaveDeniedIt(t *testing.T) {
	owner, first, second := wire.ID{1}, wire.ID{2}, wire.ID{3}
	key := policy.Key{Topic: "main", Owner: owner}
	b := newBudget(t, Config{Limit: 10_000}, liveness.DefaultConfig())
	b.addMember(owner, time.Hour, 1)
	for _, peer := range []wire.ID{first, second} {
		b.Reject("main", copyOf(owner, 20_000), peer, false, start)
	}
	b.Limit = 30_000
	for _, peer := range []wire.ID{second, owner, first} {
		require.True(t, b.lacksAt(start.Add(offersWithin)))
		require.Equal(t, []Request{{key, peer}}, b.TakeFitting())
		require.True(t, b.NoteNotOffered(key, peer))
	}
	require.True(t, b.lacksAt(start), "other peers may yet offer it")
	require.False(t, b.lacksAt(start.Add(offersWithin)))
	require.False(t, b.Exceeded())
}

func (b *testBudget) lacksAt(now time.Time) bool {
	return len(b.LackingOwners(func(string, *wire.Digest) bool { return false }, now)) > 0
}

func TestWhenACopyGoesWithItsOwner(t *testing.T) {
	for name, tc := range map[string]struct {
		size           uint64
		refuses, lacks bool
	}{
		"killed":                      {size: 5_000, refuses: true},
		"silent":                      {size: 5_000, lacks: true},
		"silent, and over the budget": {size: 20_000},
	} {
		t.Run(name, func(t *testing.T) {
			owner, relay := wire.ID{1}, wire.ID{2}
			b := newBudget(t, Config{Limit: 10_000}, liveness.DefaultConfig())
			b.addMember(owner, time.Hour, 1)
			b.Reject("main", copyOf(owner, tc.size), relay, false, start)
			now := start.Add(offersWithin)
			b.stopped, b.silent = map[wire.ID]bool{owner: true}, map[wire.ID]bool{owner: !tc.refuses}
			require.True(t, b.lacksAt(now), "the relay may have it")
			b.NoteAgrees("main", relay)
			require.Equal(t, tc.lacks, b.lacksAt(now))
		})
	}
}
