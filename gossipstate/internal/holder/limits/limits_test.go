package limits

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/statetest"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func FuzzParseLimits(f *testing.F) {
	for _, seed := range []string{"", "262144 67108864", "1 1", "9999999999 9999999999 more", "-1 x"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		l := Parse(value)
		require.True(t, l.Entries >= wire.MaxEntries && l.Entries <= wire.MaxLargeEntries && l.Bytes >= wire.MaxBytes && l.Bytes <= wire.MaxLargeBytes)
		require.Equal(t, l, Parse(fmt.Appendf(nil, "%d %d", l.Entries, l.Bytes)))
	})
}

func TestSmallestLimits(t *testing.T) {
	self, member, own := wire.ID{1}, wire.ID{2}, Accepted()
	for advertised, want := range map[string]wire.Limits{
		string(Encode(Accepted(), true, true, true, 1<<20)): own,
		"10000 9999999999": {Entries: 10000, Bytes: own.Bytes},
		"1 1":              wire.BaseLimits(),
		"":                 wire.BaseLimits(),
	} {
		smallest, limiting := Smallest(self, maps.All(map[wire.ID][]byte{self: nil, member: []byte(advertised)}))
		require.Equal(t, want, smallest, advertised)
		require.Equal(t, want != own, slices.Equal(limiting, []wire.ID{member}), advertised)
	}
}

func TestAllFeaturesFitIntoTheValue(t *testing.T) {
	require.LessOrEqual(t, len(Encode(Accepted(), true, true, true, math.MaxInt32)), MaxValue-2, "the largest budget has two more digits at most")
}

func TestAMemberLowersTheBudgetOnlyToAMinimum(t *testing.T) {
	for advertised, want := range map[string]int{
		"1 1 memory=2048 later": 2 << 20, "1 1 memory=-5": minBudget, "1 1 memory=99999": 8 << 20, "1 1": 8 << 20,
	} {
		require.Equal(t, want, LowerBudget(8<<20, []byte(advertised)), advertised)
	}
}

func TestExpendableKeysAreDeletedInOrderAndOnlyIfThatFreesEnough(t *testing.T) {
	n := Namespace{State: statetest.New("main"), Owner: wire.ID{1}, Expendable: []string{"~/first", "~/second"}}
	for _, key := range []string{"~/second", "~/first", "kept"} {
		statetest.Set(n.State, n.Owner, key, strings.Repeat("x", 1000))
	}
	require.Equal(t, wire.Limits{Entries: 1, Bytes: 1004}, n.Usage())
	check := func(all []gossipstate.Mutation) error {
		_, err := statetest.Prepare(n.State, gossipstate.Self{ID: n.Owner, Quota: wire.Limits{Entries: 100, Bytes: 3500}}, all...)
		return err
	}
	for _, c := range []struct {
		size int
		keys []string
		fits bool
	}{
		{100, []string{"new"}, true},
		{1000, []string{"~/first", "new"}, true},
		{2000, []string{"~/first", "~/second", "new"}, true},
		{3000, []string{"new"}, false},
	} {
		mutations, err := n.Fit([]gossipstate.Mutation{{Key: "new", Value: make([]byte, c.size)}}, check)
		var keys []string
		for _, m := range mutations {
			keys = append(keys, m.Key)
		}
		require.Equal(t, c.keys, keys)
		require.Equal(t, c.fits, err == nil)
	}
}

func TestUsageDeductsADeletedExpendableKeyOnce(t *testing.T) {
	n := Namespace{State: statetest.New("main"), Owner: wire.ID{1}, Expendable: []string{"~/old"}}
	statetest.Set(n.State, n.Owner, "kept", "x")
	statetest.Set(n.State, n.Owner, "~/old", "x")
	self := gossipstate.Self{ID: n.Owner, Generation: 1}
	pending, err := statetest.Prepare(n.State, self, gossipstate.Mutation{Key: "~/old", Delete: true})
	require.NoError(t, err)
	n.State.Install(pending)
	require.Equal(t, wire.Limits{Entries: 1, Bytes: 5}, n.Usage())
}
