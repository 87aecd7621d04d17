package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestMembersSortedByRTTEndWithThoseWithoutACoordinate(t *testing.T) {
	show := func(a *app) string {
		var out bytes.Buffer
		a.out = &out
		members := []api.Member{{ID: "1", Name: "absent"}, {ID: "2", Name: "far"}, {ID: "3", Name: "near"}}
		require.NoError(t, a.showMembers(members, memberView{rtts: map[string]float64{"2": 0.08, "3": 0.002}, now: time.Now()}))
		return out.String()
	}
	require.Regexp(t, `^NAME +ID +RTT +STATUS.*\nnear +3 +2ms .*\nfar +2 +80ms .*\nabsent +1 +- `, show(&app{}))
	require.Equal(t, "3\n2\n1\n", show(&app{quiet: true}))
	require.Regexp(t, `"near".*"rtt_seconds":0.002}.*"far".*"rtt_seconds":0.08}.*"absent"`, show(&app{json: true}))
}
