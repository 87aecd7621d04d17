package keeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// bothOrders calls f with the keeper's id above the writer's, and below it. The third node has the smallest.
func bothOrders(t *testing.T, f func(t *testing.T, w *network, writer, keeper, third *node)) {
	for name, i := range map[string]int{"keeper above writer": 1, "keeper below writer": 2} {
		t.Run(name, func(t *testing.T) {
			w := newNetwork(t, 3)
			f(t, w, w.nodes[i], w.nodes[3-i], w.nodes[0])
		})
	}
}

// outlive makes n hear others, consider them dead until it may adopt their keys, and then run its keeper.
func (n *node) outlive(others ...*node) int {
	n.hear(others...)
	n.miss(others...)
	n.net.wait(2 * time.Hour)
	return n.step()
}

func TestAdoptionIsInvisibleToReaders(t *testing.T) {
	bothOrders(t, func(t *testing.T, w *network, writer, keeper, reader *node) {
		expires := uint64(w.now.Add(100 * time.Hour).UnixMilli())
		writer.commit(gossipstate.Mutation{Key: "k", Value: []byte("v"), ContentType: "text/plain", Expires: expires, Ext: []byte("x")})
		writer.set("~/own", "v")
		original := *writer.state.Get("k").Entry
		reader.hear(writer)
		require.Equal(t, 1, keeper.outlive(writer))
		require.Zero(t, keeper.step())

		reader.events, writer.events = nil, nil
		reader.hear(keeper)
		writer.hear(keeper)
		require.Empty(t, reader.events)
		require.Empty(t, writer.events)
		require.True(t, writer.state.GetOwned(writer.self, "k").Live(), "the writer does not withdraw for a copy")

		reader.forget(writer)
		require.Len(t, reader.events, 1)
		require.Equal(t, "~/own", reader.events[0].Key)
		kept := reader.state.Get("k")
		require.Equal(t, writer.self, writeOf(kept).Author)
		original.Version, original.Ext = kept.Entry.Version, kept.Entry.Ext
		require.Equal(t, original, *kept.Entry)
	})
}

func TestACopyWithARaisedClockUndoesNoConcurrentDelete(t *testing.T) {
	w := newNetwork(t, 4)
	deleter, keeper, loser, writer := w.nodes[0], w.nodes[1], w.nodes[2], w.nodes[3]
	loser.set("k", "lost")
	writer.set("k", "won")
	loser.hear(writer) // its tombstone would hide a copy of the same clock
	keeper.hear(loser)
	keeper.outlive(writer)
	require.EqualValues(t, 2, keeper.state.Get("k").Entry.Clock)

	deleter.hear(writer)
	deleter.commit(gossipstate.Mutation{Key: "k", Delete: true})
	deleter.hear(keeper)
	require.Equal(t, 1, deleter.step())
	keeper.hear(deleter)
	require.Empty(t, keeper.get("k"))
}

func TestADeletionIsKeptUntilItsNormalEndOrWhileItHidesAValue(t *testing.T) {
	bothOrders(t, func(t *testing.T, w *network, deleter, keeper, away *node) {
		away.set("hides", "v")
		deleter.hear(away)
		deleter.set("old", "v")
		deleter.commit(gossipstate.Mutation{Key: "old", Delete: true}, gossipstate.Mutation{Key: "hides", Delete: true})
		w.wait(testConfig.TombstoneTTL - time.Hour)
		deleter.set("recent", "v")
		deleter.commit(gossipstate.Mutation{Key: "recent", Delete: true})
		keeper.hear(away)
		require.Equal(t, 2, keeper.outlive(deleter))
		require.Zero(t, keeper.step())
		require.Equal(t, deleter.state.Get("recent").Entry.Written, keeper.state.GetOwned(keeper.self, "recent").Entry.Written)
		keeper.forget(deleter)
		require.Empty(t, keeper.get("hides"))
		require.Nil(t, keeper.state.Get("old").Entry)
	})
}

func TestMembersTakeTurnsAndOneCopyIsEnough(t *testing.T) {
	w := newNetwork(t, 9)
	writer, others := w.nodes[0], slices.Clone(w.nodes[1:])
	writer.set("k", "v")
	for _, n := range others {
		n.hear(writer)
		n.miss(writer)
	}
	rankOf := func(n *node) int { return Rank(n.view(), n.self, writer.self, "k") }
	slices.SortFunc(others, func(a, b *node) int { return rankOf(a) - rankOf(b) })
	for _, n := range others[:3] {
		n.cfg.Keep = false
	}
	start := w.now
	w.wait(DefaultAfter - time.Minute)
	var adopted []time.Duration
	for range 5 * 60 {
		w.wait(time.Second)
		for _, n := range others {
			if n.hear(others...); n.Due(w.now) && n.step() > 0 {
				require.Equal(t, 3, rankOf(n))
				adopted = append(adopted, w.now.Sub(start))
			}
		}
	}
	require.Equal(t, []time.Duration{DefaultAfter + 2*maxRankStep}, adopted)
	require.Empty(t, others[0].AtRisk(others[0].view()))
}

func TestAdoptionDelayCountsOnlyObservedAbsenceUnlessForgettingIsNear(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	for silent, want := range map[time.Duration]time.Duration{
		0: time.Hour, 5 * time.Hour: time.Hour, 11*time.Hour + 30*time.Minute: 30 * time.Minute, 23 * time.Hour: 0,
	} {
		require.Equal(t, want, testConfig.adoptableFrom(&Member{Since: start, Heard: start.Add(-silent)}).Sub(start), silent)
	}
}

func TestKeysBeyondTheKeepersLimitsAreAtRisk(t *testing.T) {
	many := func(n, size int) (all []gossipstate.Mutation) {
		for i := range n {
			all = append(all, gossipstate.Mutation{Key: fmt.Sprintf("k/%04d", i), Value: make([]byte, size)})
		}
		return all
	}
	for name, tc := range map[string]struct {
		writes, own []gossipstate.Mutation
		full        bool
		quota       wire.Limits
		atRisk      int
	}{
		"too many for its quota": {writes: many(1505, 1), quota: wire.Limits{Entries: 6000, Bytes: wire.MaxBytes}, atRisk: 5},
		"too many":               {writes: many(MaxValues+5, 1), atRisk: 5},
		"too large":              {writes: many(6, 60<<10), atRisk: 2},
		"memory half full":       {writes: many(2, 1), full: true, atRisk: 2},
		"own quota nearly full":  {writes: []gossipstate.Mutation{{Key: "x"}}, own: many(13, 60<<10), atRisk: 1},
		"no room for the origin": {writes: []gossipstate.Mutation{{Key: "x", ContentType: strings.Repeat("t", wire.MaxMeta)}}, atRisk: 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newNetwork(t, 2)
			writer, keeper := w.nodes[0], w.nodes[1]
			writer.commit(tc.writes...)
			keeper.commit(tc.own...)
			keeper.hear(writer)
			keeper.miss(writer)
			w.wait(DefaultAfter)
			early := keeper.view()
			early.Full = true
			keeper.Step(early)
			require.Empty(t, keeper.AtRisk(early), "members are still taking turns")
			w.wait(time.Hour)
			for range 2 {
				v := keeper.view()
				v.Full, v.Quota = tc.full, tc.quota
				for more := true; more; more = keeper.Busy() {
					keeper.commit(keeper.Step(v).Adopt...)
				}
				require.Len(t, keeper.AtRisk(keeper.view()), tc.atRisk)
			}
			require.Equal(t, tc.atRisk, keeper.takeOver(keeper.view(), writer, Scope{Own: true}).Values)
		})
	}
}

func TestKeysOfLongerKnownOwnersAreAdoptedFirst(t *testing.T) {
	w := newNetwork(t, 3)
	newcomer, established, keeper := w.nodes[0], w.nodes[1], w.nodes[2]
	for i := range 4 {
		newcomer.commit(gossipstate.Mutation{Key: fmt.Sprint("a", i), Value: make([]byte, 60<<10)})
	}
	established.commit(gossipstate.Mutation{Key: "z", Value: make([]byte, 60<<10)})
	keeper.hear(newcomer, established)
	keeper.miss(newcomer, established)
	w.wait(2 * time.Hour)
	v := keeper.view()
	v.Members[0].Known, v.Members[1].Known = w.now.Add(-3*time.Hour), w.now.Add(-100*time.Hour)
	keeper.commit(keeper.Step(v).Adopt...)
	require.Equal(t, []string{"a3"}, keeper.AtRisk(v))
}
