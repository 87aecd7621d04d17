//go:build unix

package worker

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// BenchmarkJob compares a whole job with shares to the bare kernel on one thread. The ratio in CPU time holds on a busy machine too. The
// ratio in elapsed time needs an idle core for each thread.
func BenchmarkJob(b *testing.B) {
	for _, threads := range []int{1, 2} {
		b.Run(fmt.Sprintf("threads=%d", threads), func(b *testing.B) {
			p := newNetwork().start(b, 1, func(c *Config) { c.Threads = threads })
			job := genesisJob(b, 1<<26)
			job.Target = nonce.Target{31: 1}
			problem, err := sha256d.Kind{}.Open(&job)
			require.NoError(b, err)
			var kernel, whole stopwatch
			for b.Loop() {
				kernel.measure(b, func() { problem.Scan(job.Range) })
				whole.measure(b, func() {
					id, err := p.Submit(b.Context(), job)
					require.NoError(b, err)
					require.Equal(b, nonce.Exhausted, await(b, p, id).State)
				})
			}
			b.ReportMetric(float64(kernel.cpu)/float64(whole.cpu), "job/kernel-cpu")
			b.ReportMetric(float64(kernel.elapsed)/float64(whole.elapsed), "job/kernel-elapsed")
		})
	}
}

// stopwatch sums the elapsed time and the process's CPU time.
type stopwatch struct{ elapsed, cpu time.Duration }

func (s *stopwatch) measure(b *testing.B, f func()) {
	cpu := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	began, before := time.Now(), cpu()
	f()
	s.elapsed, s.cpu = s.elapsed+time.Since(began), s.cpu+cpu()-before
}
