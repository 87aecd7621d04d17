package nat

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestStatusWarnsIfNodeIsUnreachable(t *testing.T) {
	place := map[peer.ID][]multiaddr.Multiaddr{"R": nil}
	require.Empty(t, reachProblems(Reachability{}, time.Hour), "not known")
	require.Empty(t, reachProblems(Reachability{Status: Private, Relays: place}, time.Hour))
	require.Empty(t, reachProblems(Reachability{Status: Private}, time.Second), "it looks for a relay")
	warned := reachProblems(Reachability{Status: Private}, time.Hour)
	require.Len(t, warned, 1)
	require.Equal(t, "p2pnode netcheck", warned[0].Hint)
}

func TestReachabilityMetricSetsExactlyOneStatus(t *testing.T) {
	for status, want := range map[string]string{Public: "public", Private: "private", "": "unknown"} {
		var m feature.Metrics
		reachabilityMetrics(&m, Reachability{Status: status})
		set := map[string]float64{}
		for _, one := range m {
			if one.Name == "p2pnode_reachability" {
				set[one.Labels["status"]] = one.Value
			}
		}
		require.Len(t, set, 3)
		require.Equal(t, 1.0, set[want])
		require.Equal(t, 1.0, set["public"]+set["private"]+set["unknown"])
	}
}
