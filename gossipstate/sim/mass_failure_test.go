package sim

import (
	"fmt"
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
