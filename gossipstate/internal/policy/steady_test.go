package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestWindowGrowsOnlyUnderLoad(t *testing.T) {
	for name, c := range map[string]struct {
		own, others int // changes a second
		late, lag   time.Duration
		want        time.Duration
	}{
		"a steady feed":               {own: 150, want: SteadyEvery},
		"beside occasional writers":   {own: 150, others: 90, want: SteadyEvery},
		"beside other steady writers": {own: 150, others: 200, want: 2 * SteadyEvery},
		"on a very busy topic":        {own: 60, others: 1000, want: PublishEvery},
		"twice the steady rate":       {own: 400, want: 2 * SteadyEvery},
		"a bulk load":                 {own: 4000, want: PublishEvery},
		"a short delay":               {own: 60, late: 10 * time.Millisecond, want: SteadyEvery},
		"late acknowledgements":       {own: 60, late: 40 * time.Millisecond, want: PublishEvery},
		"a busy CPU":                  {own: 60, lag: load.Busy * 2, want: PublishEvery},
	} {
		var meter load.Meter
		p, start := NewPacer(wire.ID{1}, &meter), time.Unix(1_700_000_000, 0)
		now := start
		for ms := range 10_000 {
			now = start.Add(time.Duration(ms) * time.Millisecond)
			for owner, rate := range []int{c.own, c.others} {
				for version := ms * rate / 1000; version < (ms+1)*rate/1000; version++ {
					p.Observe(&wire.Digest{}, &wire.Digest{Owner: wire.ID{byte(1 + owner)}, Version: wire.Version(version + 1)}, true, now)
				}
			}
		}
		meter.Queued(c.lag, now)
		require.InEpsilon(t, c.want, p.Window(0, c.late, now), 0.02, name)
	}
}

func TestBatchesOutlastTheQueuesThatTheyHaveDrained(t *testing.T) {
	p, now := NewPacer(wire.ID{1}, new(load.Meter)), time.Unix(1_700_000_000, 0)
	for range PublishBurst {
		p.Window(time.Second, 0, now)
	}
	require.Equal(t, PublishEvery, p.Window(0, 0, now.Add(minCrowded/2)))
	require.Equal(t, SteadyEvery, p.Window(0, 0, now.Add(minCrowded)))
}

func TestCrowdingLastsLongerAfterEachFailedAttempt(t *testing.T) {
	var c Crowding
	now := time.Unix(1_700_000_000, 0)
	lasts := func() (seconds int) {
		for c.Note(minCrowded, now); c.Lasts(now); now = now.Add(time.Second) {
			seconds++
		}
		return seconds
	}
	for _, seconds := range []int{10, 20, 40, 80, 160, 320, 600, 600} {
		require.Equal(t, seconds, lasts())
	}
	now = now.Add(time.Hour)
	require.Equal(t, 10, lasts())
}
