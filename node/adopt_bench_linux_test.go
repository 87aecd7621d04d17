package node

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// BenchmarkAdoption measures the slowest write on a node while it adopts 60,000 keys and for as long afterwards, and its CPU time at rest
// before and after. Run it with -benchtime 1x.
func BenchmarkAdoption(b *testing.B) {
	const keys, batch, rest = 60_000, 2000, 10 * time.Second
	idle := func() float64 { // in ms of CPU per second
		used := func() int64 {
			var u syscall.Rusage
			require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
			return u.Utime.Nano() + u.Stime.Nano()
		}
		before := used()
		time.Sleep(rest)
		return 1000 * float64(used()-before) / float64(rest)
	}
	cfg := localConfig(b, "keeper")
	cfg.State.KeepAfter = 10 * time.Second
	keeper := start(b, cfg)
	b.ReportMetric(idle(), "empty-cpu-ms/s")

	cfg = localConfig(b, "writer")
	cfg.Network.Bootstrap = []string{keeper.address()}
	writer := start(b, cfg)
	topic, err := writer.Topic("")
	require.NoError(b, err)
	for first := 0; first < keys; first += batch {
		mutations := make([]gossipstate.Mutation, batch)
		for i := range mutations {
			mutations[i] = gossipstate.Mutation{Key: fmt.Sprint("app/", first+i), Value: make([]byte, 32)}
		}
		written, err := topic.Write(b.Context(), mutations...)
		require.NoError(b, err)
		if first+batch == keys {
			_, _, err = topic.WaitSeen(b.Context(), written[0].Value.Version, 1)
			require.NoError(b, err)
		}
	}
	require.NoError(b, writer.stop())
	time.Sleep(9 * time.Second)

	topic, err = keeper.Topic("")
	require.NoError(b, err)
	slowestUntil := func(done func() bool) (ms float64) {
		for ; !done(); time.Sleep(10 * time.Millisecond) {
			began := time.Now()
			_, err := topic.Write(b.Context(), gossipstate.Mutation{Key: "probe"})
			require.NoError(b, err)
			ms = max(ms, time.Since(began).Seconds()*1000)
		}
		return ms
	}
	began := time.Now()
	b.ReportMetric(slowestUntil(func() bool {
		return slices.Contains(keeper.Replica().Counts(), replica.Count{Name: replica.CountKeep, Label: "adopted", N: keys})
	}), "slowest-ms")
	took := time.Since(began)
	b.ReportMetric(took.Seconds(), "adoption-s")
	b.ReportMetric(slowestUntil(func() bool { return time.Since(began) > 2*took }), "slowest-after-ms")
	b.ReportMetric(idle(), "keeping-cpu-ms/s")
}
