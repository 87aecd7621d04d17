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

// After a flood of owners, one node may still hold members that the others have evicted. Its accusations against them never reach a quorum.
func TestSuspectsThatOnlyOneNodeKnowsDoNotBlockItsAccusations(t *testing.T) {
	forEachMassFailure(t, func(t *testing.T, s *swarm, resets bool) {
		const lone, victim = 0, 3
		for i := victim + 1; i < len(s.nodes); i++ {
			s.kill(i, resets)
			for _, n := range s.nodes[lone+1 : victim+1] {
				n.table.Forget(s.nodes[i].id, s.now)
			}
		}
		s.run(10 * time.Minute)
		require.True(t, s.nodes[lone].table.listIsFull())
		require.Zero(t, s.publicationsWithin(2*time.Minute), "the suspects do not take turns")

		s.kill(victim, resets)
		s.run(10 * time.Second)
		require.Equal(t, victim, s.count(victim, Dead), "the nodes that list the victim as dead")
	})
}
