package aggregate

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestQuantiles(t *testing.T) {
	var members []Member
	for i, v := range []float64{40, 10, 30, 20, 50} {
		members = append(members, Member{ID: gossipstate.ID{byte(i)}, Gauges: []Gauge{{Name: "x", Value: v}}})
	}
	s := Fold(append(members, Member{Gauges: []Gauge{{Name: "x", Estimated: true}}}), "x", nil)
	for q, want := range map[float64]float64{0: 10, 0.25: 20, 0.5: 30, 0.9: 46, 1: 50} {
		require.InDelta(t, want, s.Quantile(q), 1e-9)
	}
	for _, v := range []float64{s.Quantile(-0.1), s.Quantile(1.1), s.Quantile(math.NaN()), Summary{}.Quantile(0.5)} {
		require.True(t, math.IsNaN(v))
	}
}
