package estimate

import (
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

var start = time.UnixMilli(1_800_000_000_000)

// TestFoldsMatchAModelUnderChurn takes values through Reporter, the encoding and Fold while members come and go. The model is a map, and
// sums without rounding.
func TestFoldsMatchAModelUnderChurn(t *testing.T) {
	rng, now := rand.New(rand.NewPCG(1, 2)), start
	zoneOf := func(id byte) string { return []string{"", "a", "b"}[id%3] }
	reporters, model, down := map[byte]Reporter{}, map[byte]float64{}, map[byte]bool{}
	for range 500 {
		id := byte(rng.IntN(24))
		r := reporters[id]
		switch rng.IntN(6) {
		case 0:
			down[id] = !down[id]
		case 1:
			r, _ = r.Delete("x")
			delete(model, id)
		case 2:
			r = Reporter{}.Load(r.entry) // a restart
		default:
			var err error
			model[id] = rng.NormFloat64() * math.Pow(10, float64(rng.IntN(8)))
			r, err = r.Set(aggregate.Gauge{Name: "x", Value: model[id]})
			require.NoError(t, err)
		}
		reporters[id], _ = r.Publish(now, len(reporters))

		var members []aggregate.Member
		want := map[string][]float64{}
		for _, id := range slices.Sorted(maps.Keys(reporters)) {
			if down[id] {
				continue
			}
			gauges, err := DecodeEntry(reporters[id].entry)
			require.NoError(t, err)
			members = append(members, aggregate.Member{ID: gossipstate.ID{id}, Tags: map[string]string{"zone": zoneOf(id)}, Gauges: gauges})
			if v, ok := model[id]; ok {
				want["all"], want[zoneOf(id)] = append(want["all"], v), append(want[zoneOf(id)], v)
			}
		}
		all := aggregate.Fold(members, "x", nil)
		requireSummary(t, want["all"], all)
		rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		require.Equal(t, all, aggregate.Fold(members, "x", nil), "the order of members changes no bit")
		require.Equal(t, len(members), aggregate.Fold(members, aggregate.Members, nil).Count)
		grouped := 0
		for _, g := range aggregate.FoldBy(members, "x", nil, "zone") {
			requireSummary(t, want[g.Tag], g.Summary)
			require.Equal(t, g.Summary, aggregate.Fold(members, "x", map[string]string{"zone": g.Tag}))
			require.Equal(t, g.Min.Value, model[g.Min.Owner[0]])
			require.Equal(t, g.Max.Value, model[g.Max.Owner[0]])
			grouped += g.Count
		}
		require.Equal(t, all.Count, grouped)
	}
}

func requireSummary(t *testing.T, values []float64, s aggregate.Summary) {
	t.Helper()
	if require.Equal(t, len(values), s.Count); s.Count == 0 {
		require.Zero(t, s)
		return
	}
	exact, n := new(big.Float).SetPrec(256), len(values)
	for _, v := range values {
		exact.Add(exact, big.NewFloat(v))
	}
	sum, _ := exact.Float64()
	slices.Sort(values)
	require.InDelta(t, sum, s.Sum, 1e-6)
	require.InDelta(t, sum/float64(n), s.Mean, 1e-6)
	require.InDelta(t, (values[(n-1)/2]+values[n/2])/2, s.Quantile(0.5), 1e-6)
	require.Equal(t, [4]float64{values[0], values[0], values[n-1], values[n-1]}, [4]float64{s.Min.Value, s.Quantile(0), s.Max.Value, s.Quantile(1)})
}

func set(t *testing.T, r Reporter, gauges ...aggregate.Gauge) Reporter {
	t.Helper()
	for _, g := range gauges {
		var err error
		r, err = r.Set(g)
		require.NoError(t, err)
	}
	return r
}

func TestReporterSchedule(t *testing.T) {
	expiry := start.Add(time.Minute)
	r, _ := set(t, Reporter{}, aggregate.Gauge{Name: "a", Expires: uint64(expiry.UnixMilli())}, aggregate.Gauge{Name: "e", Estimated: true}).Publish(start, 32)
	r = set(t, r, aggregate.Gauge{Name: "e", Value: 7, Estimated: true})
	deadline, _ := r.Deadline()
	require.Equal(t, expiry, deadline, "a new estimated value needs no publication")
	r = set(t, r, aggregate.Gauge{Name: "b"})
	deadline, _ = r.Deadline()
	require.Equal(t, start.Add(8*time.Second), deadline)
	require.Len(t, r.Expire(expiry.Add(-time.Millisecond)).Gauges(), 3)
	require.Len(t, r.Expire(expiry).Gauges(), 2)

	for i := range maxGauges - 3 {
		r = set(t, r, aggregate.Gauge{Name: fmt.Sprint(i)})
	}
	_, err := set(t, r, aggregate.Gauge{Name: "b", Value: 1}).Set(aggregate.Gauge{Name: "new"})
	require.ErrorIs(t, err, aggregate.ErrTooMany)
}

func TestARecoveredEntryDoesNotUndoPendingChanges(t *testing.T) {
	entry := func(value float64, names ...string) []byte {
		var gauges []aggregate.Gauge
		for _, name := range names {
			gauges = append(gauges, aggregate.Gauge{Name: name, Value: value, Estimated: name == "valueless"})
		}
		return encodeEntry(gauges)
	}
	r := Reporter{}.Load(entry(1, "changed", "deleted", "gone", "untouched"))
	r, _ = set(t, r, aggregate.Gauge{Name: "changed", Value: 3}).Delete("deleted")
	r = r.Load(entry(2, "changed", "deleted", "new", "untouched", "valueless"))
	require.Equal(t, []aggregate.Gauge{{Name: "changed", Value: 3}, {Name: "new", Value: 2}, {Name: "untouched", Value: 2}}, r.Gauges())
}
