package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Every node writes three keys a second. Pushed, each change would cross all links.
func TestManyWritersConvergeByPollsInFewBytes(t *testing.T) {
	const nodes, perSecond = 32, 100
	for _, loss := range []float64{0, 0.05} {
		cfg := small(7, nodes)
		cfg.Latency, cfg.Jitter, cfg.Loss = 5*time.Millisecond, time.Millisecond, loss
		w := newWorld(t, cfg)
		w.start()
		w.run(5 * time.Second)
		write := func(seconds int) {
			for i := range seconds * perSecond {
				w.set(i*7%nodes, fmt.Sprint("key/", w.writes), "a value of 20 bytes.")
				w.run(time.Second / perSecond)
			}
		}
		write(2)
		before := w.Total()
		write(4)
		after := w.Total()
		perChange := (after.Bytes() - before.Bytes()) / (4 * perSecond) / nodes
		t.Logf("loss %v: %d bytes for each change and node", loss, perChange)
		require.Equal(t, before.Rumors, after.Rumors, w.seed())
		require.Less(t, after.Stale-before.Stale, (after.Applied[bySync]-before.Applied[bySync])/10, w.seed())
		require.Less(t, perChange, uint64(400), w.seed())
		w.within(3*time.Second, w.Converged, "the last changes have arrived")
		w.converge(1)
		if testing.Short() {
			break
		}
	}
}
