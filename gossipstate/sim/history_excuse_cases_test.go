package sim

// This file tests how far the checker's excuses reach.

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHistoryExcusesOnlyWhatAnExceptionCovers(t *testing.T) {
	for lines, want := range map[string]excuseCounts{
		"write n1 +a; restore n1":                                   {onlyCopyLost: 1},
		"write n1 +a; wait 3s; restore n1":                          {"": 1},
		"write n1 +a; snapshot n1; restore n1":                      {"": 1},
		"write n1 +a; restore n2":                                   {"": 1},
		"write n0 +a; write n1 +a; write n2 +a; wait 3s; retire n1": {"": 3},
		"write n1 +a; write n1 -a; wait 3s; revoke n1; grant n1":    {authorRevoked: 1, "": 1},
		"partition n1; retire n1; write n1 +a":                      {noAccess: 1},
		"write n1 +a +app/a; toggle-writer n2":                      {noPermittedWriter: 1, "": 1},
	} {
		require.Equal(t, want, replayPlain(shortHistory(t, "nodes: 3; authority: true;"+lines)).excuses, lines)
	}
}

func TestHistoryExcusesEndWhenTheNetworkSettles(t *testing.T) {
	f := newFleet(1, 3, true)
	f.form()
	n := f.machines
	f.partition([]int{1, 2})
	f.set(n[1], "lost")
	f.replaceDisk(n[1], diskSnapshot{})
	f.set(n[2], "survives")
	f.retire(n[2])
	require.True(t, f.mayEnd(f.writes["survives"][0]))
	f.settle()
	f.set(n[0], "lost")
	require.Nil(t, f.s.violation)
	require.False(t, f.mayEnd(f.writes["survives"][0]))
	require.False(t, f.mayEnd(f.writes["lost"][1]))
}

func TestHistoryExcusesArePrintedAsShares(t *testing.T) {
	counts := excuseCounts{"": 5, noAccess: 1}
	counts.add(excuseCounts{noAccess: 1, authorRevoked: 1})
	require.Equal(t, "the checker excused 37.5 % of 8 writes\n 25.0 %  no access\n 12.5 %  revoked", counts.String())
}
