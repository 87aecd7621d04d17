package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSteppedClockDeletesNothingUntilNeighboursConfirmIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start(withConfig(func(c *Config) { c.KeepAfter = time.Second }))
		gone := c.spokes(n, 2, withConfig(func(c *Config) { c.Keep = false }))[0]
		gone.setFor(t, "adopted", "v", 20*time.Second)
		expires := n.setFor(t, "own", "v", 20*time.Second).Value.Expires
		require.NoError(t, gone.Leave(t.Context()))
		gone.kill()
		time.Sleep(time.Until(expires) - time.Second)
		own := ListOptions{Owner: n.host.ID()}
		require.Equal(t, []string{"adopted", "own"}, n.listKeys(t, own))

		n.clock.mu.Lock()
		n.clock.start = n.clock.start.Add(30 * 24 * time.Hour) // the wall clock gains that much on the uptime
		n.clock.mu.Unlock()
		time.Sleep(time.Second)
		n.setFor(t, "after-the-step", "v", time.Second)
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"adopted", "own"}, n.listKeys(t, own))
		within(t, 20*time.Second, "the keys expire", func() bool { return len(n.listKeys(t, own)) == 0 })
	})
}
