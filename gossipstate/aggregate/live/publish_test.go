package live

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
)

func TestCountdownEndsOnlyTheGaugeForWhichItWasStarted(t *testing.T) {
	c, end := countdowns{}, time.Now().Add(time.Minute)
	var r estimate.Reporter
	c.start("permanent", end)
	for _, g := range []aggregate.Gauge{{Name: "permanent"}, {Name: "temporary", Expires: c.start("temporary", end)}} {
		var err error
		r, err = r.Set(g)
		require.NoError(t, err)
	}
	require.Len(t, c.expire(r, end.Add(-time.Second)).Gauges(), 2)
	r = c.expire(r, end)
	require.Equal(t, []aggregate.Gauge{{Name: "permanent"}}, r.Gauges())
	c.expire(r, end)
	require.Empty(t, c)
}
