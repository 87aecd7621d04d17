//go:build unix

package sha256d

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// BenchmarkPaths reports the speed of each path, and its ratio to plain Go. The paths take turns and are measured in CPU time, so the
// ratios hold on a busy machine too.
func BenchmarkPaths(b *testing.B) {
	header := mustHeader(b, blocks[0].header)
	r := nonce.Range{End: 1 << 18}
	paths := append([]path{plain}, assemblyPaths()...)
	spent := make([]time.Duration, len(paths))
	for b.Loop() {
		for i, p := range paths {
			k := p.kernel(header, mustTarget(b, header))
			before := cpuTime(b)
			k.Scan(r)
			spent[i] += cpuTime(b) - before
		}
	}
	for i, p := range paths {
		b.ReportMetric(float64(b.N)*float64(r.Len())/spent[i].Seconds()/1e6, p.name+"-MH/s")
		if i > 0 {
			b.ReportMetric(float64(spent[0])/float64(spent[i]), p.name+"/go")
		}
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
