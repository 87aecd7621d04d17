package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// aggregates waits until `agg get` on a node gives the count, and the sum to within 1 %.
func (n testNet) aggregates(name, gauge string, count int, sum float64) {
	n.t.Helper()
	n.poll(n.within(3*soon), fmt.Sprintf("%d values of %s to add up to %g on %s", count, gauge, sum, name), func() (any, bool) {
		a, err := n.client(name).Aggregate(n.within(soon), gauge, api.AggregateOptions{})
		saw, _ := json.Marshal(a)
		return []any{string(saw), err}, err == nil && a.Count == count && a.Sum != nil && math.Abs(*a.Sum-sum) <= sum/100
	})
}

func TestAggregatesFollowACrashAndARestart(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	set := func(name string, args ...string) {
		out, code := n.run(name, "", append([]string{"agg", "set"}, args...)...)
		require.Zero(t, code, out)
	}
	set("n1", "load", "1")
	set("n2", "load", "2")
	set("n3", "load", "4") // the first change is stored at once
	n.aggregates("n1", "load", 3, 7)

	_, err := testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)
	n.aggregates("n1", "load", 2, 3)
	_, err = testnet.Restart(t.Context(), n.o, "n3")
	require.NoError(t, err)
	n.aggregates("n3", "load", 3, 7)

	if testing.Short() {
		return // an estimate takes 15 s
	}
	set("n1", "rps", "100", "--estimate")
	set("n2", "rps", "300", "--estimate")
	n.aggregates("n3", "rps", 2, 400)
}
