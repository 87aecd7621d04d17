package sim

// This file tests promises about adopted keys that the checker of histories does not cover.

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnAdoptedValueExpires(t *testing.T) {
	f := newFleet(1, 3, true)
	f.form()
	n := f.machines
	f.change(n[1], day/2, keyChange{key: "a"})
	f.wait(spread)
	f.retire(n[1])
	f.wait(day / 4)
	require.True(t, f.hasKey(n[0], "a"))
	require.NotEqual(t, n[1].id, f.s.State(0).Get("a").Owner, "the value is adopted")
	f.wait(day/4 + spread)
	require.Nil(t, f.s.violation)
	require.False(t, f.hasKey(n[0], "a"))
	require.False(t, f.hasKey(n[2], "a"))
}

// Of two writes with the same clock, that of the higher author wins, even if a still higher owner keeps the other.
func TestAdoptionDoesNotChangeTheWinnerOfAConflict(t *testing.T) {
	f := newFleet(1, 3, false)
	f.form()
	n := slices.SortedFunc(slices.Values(f.machines), func(a, b *node) int { return a.id.Compare(b.id) })
	loser, winner, keeper := n[0], n[1], n[2]
	f.partition([]int{winner.index})
	f.set(loser, "a")
	f.set(winner, "a")
	f.wait(spread)
	f.powerCut(loser)
	f.wait(day / 2)
	f.heal()
	state := f.s.State(winner.index)
	for range 3000 { // in small steps, because the winner soon signs its value again with a higher clock
		f.wait(10 * time.Millisecond)
		require.Equal(t, winner.id, state.Get("a").Author())
	}
	require.Nil(t, f.s.violation)
	require.NotNil(t, state.GetOwned(keeper.id, "a").Entry, "the copy has arrived")
}

func TestADeletionOutlastsItsAuthorInAnOpenNetwork(t *testing.T) {
	cfg := small(1, 4)
	cfg.Liveness.ForgetAfter, cfg.KeepAfter = time.Minute, 10*time.Second
	w := newWorld(t, cfg)
	w.start()
	w.set(0, "a", "old")
	w.converge(1)
	w.Partition([]int{3})
	w.del(0, "a")
	w.run(spread)
	w.Vanish(0)
	w.run(2 * cfg.Liveness.ForgetAfter)
	require.True(t, w.State(3).GetOwned(w.nodes[3].id, "a").Live(), "the value is adopted behind the partition")
	require.Nil(t, w.State(1).GetOwned(w.nodes[0].id, "a").Entry, "the author is forgotten")
	w.Heal()
	w.run(time.Minute)
	w.requireClaims()
}
