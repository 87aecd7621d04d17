package limits

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/statetest"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestAllFeaturesFitIntoTheValue(t *testing.T) {
	require.LessOrEqual(t, len(Encode(true, true, true, math.MaxInt32)), MaxValue-2, "the largest budget has two more digits at most")
}

func TestEveryNodeNamesItsRelease(t *testing.T) {
	require.True(t, HasFeature(Encode(false, false, false, 0), Current))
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
