package worker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestReconfigureChangesTheRateOfARunningJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		submitter := n.start(t, 1, func(c *Config) { c.Enabled = false })
		p := n.start(t, 2, func(c *Config) { c.Enabled = false })
		id := submit(t, submitter, sleepJob(nonce.All))
		trusting := func(nonce.ID) bool { return true }
		for _, c := range []struct {
			cfg  Config
			rate float64 // one thread tries 100 nonces a second
		}{
			{Config{Enabled: true, Threads: 1, Trusted: trusting}, 100},
			{Config{Enabled: true, Threads: 4, Trusted: trusting}, 400},
			{Config{Enabled: true, Threads: 2, Trusted: trusting}, 200},
			{Config{Enabled: true, Threads: 2}, 0},
			{Config{Enabled: true, Threads: 1, Trusted: trusting}, 100},
			{Config{Threads: 1, Trusted: trusting}, 0},
		} {
			require.NoError(t, p.Reconfigure(t.Context(), c.cfg))
			n.setLive(p.cfg.Self, c.cfg.Enabled)
			settle(2 * time.Second)
			before := p.Counters().Tried
			settle(4 * time.Second)
			require.InDelta(t, c.rate, float64(p.Counters().Tried-before)/4, c.rate/10, "%+v", c)
			progress, err := submitter.Job(t.Context(), id)
			require.NoError(t, err)
			require.Equal(t, c.rate > 0, progress.Leased > 0, "%+v", c)
		}
		require.Error(t, p.Reconfigure(t.Context(), Config{Threads: -1}))

		require.NoError(t, p.Reconfigure(t.Context(), Config{Enabled: true, Threads: 3, Trusted: trusting}))
		n.setLive(p.cfg.Self, true)
		require.Equal(t, nonce.Done, await(t, submitter, id).State)
	})
}
