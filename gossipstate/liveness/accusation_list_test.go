package liveness

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	massFailureSurvivors = 6
	massFailureDeaths    = 150 // the survivors' lists cannot hold a quorum against each of them
)

// largeSwarm returns a settled swarm whose first massFailureSurvivors nodes are all neighbours of each other.
func largeSwarm(t *testing.T, trusted bool) *swarm {
	configure := func(c *Config) { c.Trusting = trusted }
	s := newSwarm(t, massFailureSurvivors+massFailureDeaths, 4, 12, configure)
	s.chainLength = 4096
	for a := range massFailureSurvivors {
		for b := range a {
			s.link(a, b)
		}
		s.start(a, configure)
	}
	s.run(5 * time.Second)
	return s
}

func (s *swarm) killAllButSurvivors(resets bool) {
	for i := massFailureSurvivors; i < len(s.nodes); i++ {
		s.kill(i, resets)
	}
}

// runUntilAllAreDead runs until every running node lists all failed members as dead, and fails the test after limit.
func (s *swarm) runUntilAllAreDead(limit time.Duration) {
	s.t.Helper()
	began := s.now
	for _, n := range s.nodes {
		for n.table != nil && n.table.Count(Dead) < massFailureDeaths {
			require.Less(s.t, s.now.Sub(began), limit, "node %d lists %d members as dead", n.index, n.table.Count(Dead))
			s.run(time.Second)
		}
	}
}

// publicationsWithin runs for d, and returns how many lists the running nodes have published.
func (s *swarm) publicationsWithin(d time.Duration) int {
	total := func() (sum int) {
		for _, n := range s.nodes {
			sum += int(n.digest.Version)
		}
		return sum
	}
	before := total()
	s.run(d)
	return total() - before
}

func forEachMassFailure(t *testing.T, test func(t *testing.T, s *swarm, resets bool)) {
	for _, trusted := range []bool{false, true} {
		for _, resets := range []bool{false, true} {
			t.Run(fmt.Sprintf("trusted=%t,resets=%t", trusted, resets), func(t *testing.T) {
				t.Parallel()
				test(t, largeSwarm(t, trusted), resets)
			})
		}
	}
}

func TestAccusationsSettleAfterMoreDeathsThanAListHolds(t *testing.T) {
	forEachMassFailure(t, func(t *testing.T, s *swarm, resets bool) {
		s.killAllButSurvivors(resets)
		s.runUntilAllAreDead(5 * time.Minute)
		first := s.publicationsWithin(4 * time.Minute)
		s.run(8 * time.Minute)
		last := s.publicationsWithin(4 * time.Minute)
		require.LessOrEqual(t, last, first/4, "lists published in four minutes")
	})
}

func TestNodeThatMissedAMassFailureGetsAQuorumForEachDeath(t *testing.T) {
	forEachMassFailure(t, func(t *testing.T, s *swarm, resets bool) {
		absent := s.nodes[0]
		s.kill(absent.index, resets)
		s.killAllButSurvivors(resets)
		s.run(5 * time.Minute)
		s.start(absent.index, func(c *Config) { *c = s.nodes[1].table.cfg })
		s.runUntilAllAreDead(5 * time.Minute)
	})
}
