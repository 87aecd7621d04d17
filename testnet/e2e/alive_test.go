package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

// These tests check failure detection with real processes on loopback. Times are logged, not asserted; the benchmarks
// measure them.

// soon is the deadline for things that take seconds, on a machine that is busy with all the other tests.
const soon = time.Minute

// So many processes can starve each other, and a starved one may rightly be declared dead. That the other members stay alive is
// therefore asserted in virtual time: see TestACrashIsSeenEverywhereWithinSeconds in package replica.
func TestLargeNetworkDeclaresAKilledProcessDead(t *testing.T) {
	t.Parallel()
	o := real(t)
	o.Deadline = 3 * time.Minute
	n := upWith(t, o, 32)
	killed := n.signal("n7", syscall.SIGKILL)
	seen := n.everywhere(n.within(soon), n.names("n7"), "n7", "dead", is("dead"))
	n.measured("dead", seen.delays("dead", killed))
}

// wakes waits until every observer has heard from member after woke and sees it alive, and returns their status
// histories.
func (n testNet) wakes(observers []string, member string, woke time.Time) stories {
	n.t.Helper()
	return n.everywhere(n.within(soon), observers, member, "alive and heard", func(m api.MemberStory) bool {
		return m.Status == "alive" && m.LastHeard.After(woke)
	})
}

// Package replica asserts the times, and that no other member is suspected, in virtual time:
// TestMemberPausedForFourSecondsIsNotDeclaredDead and TestAFrozenNodeThatWakesAccusesNobodyAndIsAliveAtOnce.
func TestFrozenProcessIsDeclaredDeadAndAliveWhenItWakes(t *testing.T) {
	t.Parallel()
	n := up(t, 5)
	others := n.names("n3")
	froze := n.signal("n3", syscall.SIGSTOP)
	n.everywhere(n.within(soon), others, "n3", "dead", is("dead"))
	woke := n.signal("n3", syscall.SIGCONT)
	seen := n.wakes(others, "n3", woke)
	n.measured("suspect", seen.delays("suspect", froze))
	n.measured("dead", seen.delays("dead", froze))
	n.measured("alive again", seen.delays("alive", woke))
	for observer, m := range seen {
		require.False(t, when(m, "suspect", froze).IsZero(), "%s has not noticed: %s", observer, tale(m))
	}
	n.agree(n.within(soon))
}

// A node that was declared dead and then announces its departure ends up as left.
func TestNodeDeclaredDeadThatThenLeavesIsSeenAsLeft(t *testing.T) {
	t.Parallel()
	n := up(t, 5)
	others := n.names("n3")
	before := n.generation("n1", "n3")
	froze := n.signal("n3", syscall.SIGSTOP)
	n.everywhere(n.within(soon), others, "n3", "dead", is("dead"))
	n.signal("n3", syscall.SIGTERM) // delivered when it resumes
	woke := n.signal("n3", syscall.SIGCONT)
	seen := n.everywhere(n.within(soon), others, "n3", "left", is("left"))
	n.measured("left", seen.delays("left", woke))
	for observer, m := range seen {
		require.EqualValues(t, before, m.Generation, observer)
		require.False(t, when(m, "dead", froze).IsZero(), "%s: %s", observer, tale(m))
	}
}
