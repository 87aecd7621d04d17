package gossipstate

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// batch is one mutation for each of the keys numbered from first to before last.
func batch(first, last int, mutation func(key string) Mutation) (all []Mutation) {
	for i := first; i < last; i++ {
		all = append(all, mutation(keyName(i)))
	}
	return all
}

func setX(key string) Mutation { return set(key, "x") }

// follow brings replica up to date with a, by a delta where one is possible.
func (a *author) follow(t tester, replica *State) {
	t.Helper()
	held, _, _ := replica.Digest(a.self.ID)
	for _, v := range a.updates(t, wire.Want{Generation: held.Generation, Version: held.Version}, wire.MaxFrame) {
		_, err := replica.Apply(&v, ID{}, testStart)
		require.NoError(t, err)
	}
	a.requireExact(t, replica)
}

func TestADeletionOutlastsAnyNumberOfLaterTombstones(t *testing.T) {
	away, b, reader := newAuthor(1), newAuthor(2), New(DefaultConfig(testDomain))
	away.write(t, testStart, set("allow/guest", "yes"))
	away.snapshot(t, b.state)
	away.snapshot(t, reader)
	b.write(t, testStart, del("allow/guest"))
	for round := range 30 {
		b.write(t, testStart, batch(100*round, 100*round+100, setX)...)
		b.write(t, testStart, batch(100*round, 100*round+100, del)...)
		b.follow(t, reader)
		require.Empty(t, read(reader, "allow/guest"), "round %d", round)
		require.LessOrEqual(t, b.state.Totals().Tombstones, maxTombstones+1)
	}
	d, _, _ := b.state.Digest(b.self.ID)
	require.Greater(t, d.Floor, Version(30), "the floor has passed the version of the deletion")
}

func TestUnneededTombstonesAreDroppedToMeetTheQuota(t *testing.T) {
	for name, fill := range map[string][]Mutation{
		"entries": batch(0, wire.MaxEntries, setX),
		"bytes":   batch(1000, 1016, func(key string) Mutation { return Mutation{Key: key, Value: make([]byte, wire.MaxValue-len(key))} }),
	} {
		t.Run(name, func(t *testing.T) {
			a := newAuthor(1)
			a.write(t, testStart, fill...)
			replacement := Mutation{Key: "new/1000", Value: fill[0].Value}
			_, err := a.try(testStart, replacement)
			require.ErrorAs(t, err, new(*QuotaError))
			a.write(t, testStart, del(fill[0].Key))
			a.write(t, testStart, replacement)
			require.Zero(t, a.state.Totals().Tombstones)
		})
	}
}

func TestADeleteIsRefusedWhenNeededTombstonesFillTheQuota(t *testing.T) {
	away, other, b := newAuthor(1), newAuthor(2), newAuthor(3)
	away.write(t, testStart, batch(0, wire.MaxEntries, setX)...)
	other.write(t, testStart, set("one-more", "x"))
	away.snapshot(t, b.state)
	other.snapshot(t, b.state)
	b.write(t, testStart, batch(0, wire.MaxEntries, del)...)
	_, err := b.try(testStart, del("one-more"))
	require.ErrorAs(t, err, new(*QuotaError))
	require.Empty(t, read(b.state, keyName(0)))

	b.snapshot(t, away.state) // back, it withdraws what was deleted
	away.write(t, testStart, Mutation{Key: keyName(0), Withdraw: true})
	away.follow(t, b.state)
	b.write(t, testStart, del("one-more"))
	require.Empty(t, read(b.state, "one-more"))
	require.Empty(t, read(b.state, keyName(1)))
}

// The model is a map of the keys that must be readable. The owner that wrote the first keys never withdraws them.
func TestNoMassDeletionBringsAKeyBack(t *testing.T) {
	const theirs, all = 1500, 6000
	away := newAuthor(1)
	away.write(t, testStart, batch(0, theirs, setX)...)
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 0))
		b := newAuthor(2)
		away.snapshot(t, b.state)
		live := make([]bool, all)
		for i := range theirs {
			live[i] = true
		}
		for range 8 {
			first, deletes := rng.IntN(all), rng.IntN(3) > 0
			last := min(all, first+[]int{1, 600, 1500}[rng.IntN(3)])
			mutations := batch(first, last, setX)
			if deletes {
				mutations = append(mutations, batch(first, last, del)...)
			}
			if _, err := b.try(testStart, mutations...); err != nil {
				require.ErrorAs(t, err, new(*QuotaError))
				continue
			}
			for i := first; i < last; i++ {
				live[i] = !deletes
			}
		}
		for i, want := range live {
			requireSame(t, want, b.state.Get(keyName(i)).Live(), "seed %d: key %d", seed, i)
		}
	}
}
