package nearest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

const ms = time.Millisecond

var start = time.Unix(1e9, 0)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

func TestOnlyAClearGainIsWorthAMove(t *testing.T) {
	require.True(t, IsClearGain(100*ms, 80*ms))
	require.False(t, IsClearGain(100*ms, 81*ms))
	require.True(t, IsClearGain(11*ms, ms))
	require.False(t, IsClearGain(10*ms, ms))
}

func TestNextPrefersTheNearestKnownMemberToAnUnknownOne(t *testing.T) {
	var s Survey
	unknown, near, nearest, full, far := wire.ID{1}, wire.ID{2}, wire.ID{3}, wire.ID{4}, wire.ID{5}
	s.Measured(near, 50*ms, start)
	s.Measured(nearest, 30*ms, start)
	s.Measured(far, 200*ms, start)
	s.Failed(full, start)
	next := func(present, after time.Duration, others ...wire.ID) wire.ID {
		member, _ := s.Next(present, others, start.Add(after))
		return member
	}
	require.Equal(t, nearest, next(100*ms, 0, unknown, near, nearest, full, far))
	require.Equal(t, nearest, next(100*ms, 0, nearest, near, unknown))
	require.Equal(t, unknown, next(35*ms, 0, near, nearest, full, far, unknown))
	require.Zero(t, next(35*ms, 0, near, nearest, full, far))
	require.Zero(t, next(5*ms, 0, unknown), "no member can be clearly nearer")
	require.Equal(t, full, next(35*ms, failureLasts, near, nearest, full, far))
	require.Equal(t, far, next(35*ms, resultLasts, far))
}

func TestProbesOfALargeNetworkAreBounded(t *testing.T) {
	var s Survey
	var members []wire.ID
	for i := range 200 {
		members = append(members, wire.ID{byte(i)})
	}
	probes := 0
	for next, found := s.Next(100*ms, members, start); found; next, found = s.Next(100*ms, members, start) {
		s.Measured(next, 100*ms, start)
		probes++
	}
	require.Equal(t, MaxProbed, probes)
}
