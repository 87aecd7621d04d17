package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// site returns a formed network whose failures cause no resets, as when machines lose power.
func site(t *testing.T, seed uint64, nodes int, trusted bool) *Sim {
	cfg := DefaultConfig(seed, nodes)
	cfg.Latency, cfg.Jitter, cfg.Resets, cfg.Liveness.Trusting = time.Millisecond, 0, false, trusted
	cfg.Degree = 16 // the simulator has no discovery, so a survivor must keep some of its connections
	s, err := New(cfg)
	require.NoError(t, err)
	require.NoError(t, s.RunFor(45*time.Second))
	return s
}

func TestHalfOfTheMembersAreSoonDeadWhenTheyFailTogether(t *testing.T) {
	t.Parallel()
	const nodes = 64
	for _, trusted := range []bool{true, false} {
		t.Run(fmt.Sprint("trusted=", trusted), func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, seed uint64) { failHalf(t, site(t, seed, nodes, trusted)) })
		})
	}
}

func failHalf(t *testing.T, s *Sim) {
	survivors := s.cfg.Nodes / 2
	for node := survivors; node < s.cfg.Nodes; node++ {
		s.Vanish(node)
	}
	_, ok, err := s.runUntil(15*time.Second, func() bool {
		for node := range survivors {
			if s.Count(node, liveness.Dead) < s.cfg.Nodes-survivors {
				return false
			}
		}
		return true
	})
	require.NoError(t, err)
	require.True(t, ok, "a survivor still lists a failed member")
	for _, seen := range s.transitions() {
		require.False(t, seen.Member < survivors && seen.To == liveness.Dead, "a false death: %v", seen)
	}
}

func TestNodeThatIsCutOffDuringAMassFailureCondemnsNoSurvivor(t *testing.T) {
	t.Parallel()
	const nodes, failed = 48, 12
	s := site(t, 1, nodes, true)
	for node := nodes - failed; node < nodes; node++ {
		s.Vanish(node)
	}
	_, ok, err := s.runUntil(15*time.Second, func() bool { return s.Count(0, liveness.Dead) >= liveness.MaxQuorum })
	require.NoError(t, err)
	require.True(t, ok)
	s.Partition([]int{0})
	require.NoError(t, s.RunFor(30*time.Second))
	s.Heal()
	require.NoError(t, s.RunFor(30*time.Second))
	for _, seen := range s.transitions() {
		require.False(t, seen.Member > 0 && seen.Member < nodes-failed && seen.To == liveness.Dead, "a false death: %v", seen)
	}
}

func TestShortOutagesDoNotDelayTheDetectionOfALaterMassFailure(t *testing.T) {
	t.Parallel()
	const nodes = 64
	s := site(t, 1, nodes, true)
	var zone []int
	for node := range nodes / 2 {
		zone = append(zone, node)
	}
	for i := range 3 {
		s.Partition(zone)
		require.NoError(t, s.RunFor(time.Duration(7000+400*i)*time.Millisecond))
		s.Heal()
		require.NoError(t, s.RunFor(25*time.Second))
	}
	require.NoError(t, s.RunFor(20*time.Second))
	require.Equal(t, nodes, s.Count(0, liveness.Alive))
	for node := nodes / 2; node < nodes; node++ {
		s.Vanish(node)
	}
	_, ok, err := s.runUntil(15*time.Second, func() bool { return s.Count(0, liveness.Dead) == nodes/2 })
	require.NoError(t, err)
	require.True(t, ok, "a failed member is still listed")
}

func TestMemberIsSoonDeadAlthoughItsPredecessorHasLostAllConnections(t *testing.T) {
	t.Parallel()
	s := site(t, 1, 64, true)
	order := slices.SortedFunc(slices.Values(s.nodes), func(a, b *node) int { return a.id.Compare(b.id) })
	isolated, hidden := order[1], order[2]
	failed := map[*node]bool{hidden: true}
	for _, n := range []*node{isolated, hidden} {
		for _, e := range n.edges {
			failed[e.nodes[1-e.side(n)]] = true
		}
	}
	delete(failed, isolated)
	observer := slices.IndexFunc(s.nodes, func(n *node) bool { return !failed[n] && n != isolated })
	for _, n := range s.nodes {
		if failed[n] {
			s.Vanish(n.index)
		}
	}
	_, ok, err := s.runUntil(15*time.Second, func() bool { return s.nodes[observer].proc.Live.Status(hidden.id) == liveness.Dead })
	require.NoError(t, err)
	require.True(t, ok)
}
