package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// Every node writes three keys a second. Pushed, each change would cross all links, and take more CPU time than one of the nodes has.
func TestManyWritersConvergeByPollsInFewBytes(t *testing.T) {
	const nodes, perSecond = 32, 100
	for _, loss := range []float64{0, 0.05} {
		cfg := small(7, nodes)
		cfg.Latency, cfg.Jitter, cfg.Loss = 5*time.Millisecond, time.Millisecond, loss
		w := newWorld(t, cfg)
		w.start()
		w.run(5 * time.Second)
		w.SetCPU(0, CPU{Signature: 6 * time.Millisecond})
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

// All nodes write every 2.5 s. They are too many to name in a poll, and each change is lone. Run it with -benchtime 1x.
func BenchmarkHundredsOfWriters(b *testing.B) {
	const nodes, every = 2*policy.MaxPolled + 16, 2500 * time.Millisecond
	cfg := small(8, nodes)
	cfg.Latency, cfg.Jitter, cfg.VerifyOnce = 5*time.Millisecond, time.Millisecond, true
	w := newWorld(b, cfg)
	w.start()
	round := func() {
		for i := range nodes {
			w.congestedUntil = w.now().Add(every)
			w.set(i, fmt.Sprint("key/", i), fmt.Sprint(w.writes))
			w.run(every / nodes)
		}
	}
	round()
	round()
	before := w.Total()
	round()
	written := w.now()
	w.within(time.Minute, w.Converged, "the last changes have arrived")
	after := w.Total()
	b.ReportMetric(float64(after.Rumors-before.Rumors), "rumors")
	b.ReportMetric(float64(after.Bytes()-before.Bytes())/nodes/nodes, "B/change/node")
	b.ReportMetric(w.now().Sub(written).Seconds(), "converged-s")
}
