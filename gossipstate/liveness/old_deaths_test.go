package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAStoredDeathHoldsUntilANewerBeat(t *testing.T) {
	w, a := newWorld(t), newActor('a', 1)
	last := a.beat()
	death := Accusation{Owner: a.id(), Last: Proof{1, 1, last.Index}, Preimage: last.Preimage}
	seen, err := w.table.Digest(a.digest, Arrival{Death: death}, w.now)
	require.NoError(t, err)
	require.Len(t, seen, 1)
	require.True(t, seen[0].Inherited)
	w.beat(id('b'), last)
	require.Equal(t, []Accusation{death}, w.table.Deaths())
	w.beat(id('b'), a.beat())
	require.Equal(t, "alive", w.status(a))

	w = newWorld(t)
	_, err = w.table.Digest(newActor('a', 2).digest, Arrival{Death: death}, w.now)
	require.NoError(t, err)
	require.Equal(t, "alive", w.status(a), "it has restarted since")
}

func TestSyncedAdoptsOnlyOldConfirmedVerdicts(t *testing.T) {
	old := Arrival{Heard: epoch.Add(-time.Hour)}
	for name, tc := range map[string]struct {
		arrival         Arrival
		accusers        int
		trusting, early bool
		want            string
	}{
		"quorum":                    {arrival: old, accusers: 3, want: "dead"},
		"one accuser":               {arrival: old, accusers: 1, want: "dead"},
		"one trusted accuser":       {arrival: old, accusers: 1, trusting: true, want: "dead"},
		"not confirmed":             {arrival: old, accusers: 3, early: true, want: "suspect"},
		"alive since the start":     {arrival: Arrival{Heard: epoch}, accusers: 3, want: "suspect"},
		"the peer has a newer beat": {arrival: Arrival{Heard: old.Heard, Beat: 1}, accusers: 3, want: "suspect"},
	} {
		t.Run(name, func(t *testing.T) {
			w, x := newWorld(t, func(c *Config) { c.Trusting = tc.trusting }), newActor('x', 1)
			_, err := w.table.Digest(x.digest, tc.arrival, w.now)
			require.NoError(t, err)
			for i := range 4 {
				member := newActor('a'+byte(i), 1)
				if w.digest(member); i < tc.accusers {
					w.table.Accuses(member.id(), []Accusation{{Owner: x.id(), Last: Proof{1, 1, 0}, Early: tc.early}}, w.now)
				}
			}
			w.table.Synced(w.now)
			require.Equal(t, tc.want, w.status(x))
		})
	}
}

func TestOwnerTimeIsTheEarlierOfBothClocks(t *testing.T) {
	for _, offset := range []time.Duration{-time.Hour, 0, time.Hour} {
		w, a := newWorld(t), newActor('a', 1)
		a.digest.BeatT0 = uint64(epoch.Add(offset - interval).UnixMilli())
		w.digest(a)
		w.beat(a.id(), a.beat())
		w.now = w.now.Add(time.Minute)
		w.beat(id('b'), a.beat()) // a late beat does not lower the estimate
		require.Equal(t, w.now.Add(min(offset, 0)), w.table.OwnerTime(a.id(), w.now))
	}
}
