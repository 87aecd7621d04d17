package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// In virtual time no goroutine waits for a CPU, so the test leaves a sample unfinished. The timers of the nodes stay on time.
func TestANodeWhoseGoroutinesWaitForTheCPUSuspectsNoLateNeighbour(t *testing.T) {
	for _, queued := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			nodes := c.mesh(4)
			late, others := nodes[0], nodes[1:]
			stall := func(stalled bool) {
				synctest.Wait()
				for _, n := range others {
					n.inLoop(t, func(tb *loop) { tb.runQueue.running.Store(stalled) })
				}
			}
			stall(queued)
			c.freeze(late, 7*time.Second)
			time.Sleep(10 * time.Second)
			require.Equal(t, !queued, c.count(CountTransition, "suspect") > 0)

			stall(false)
			time.Sleep(90 * time.Second)
			late.crash()
			deadEverywhere(t, 10*time.Second, late, others...)
		})
	}
}
