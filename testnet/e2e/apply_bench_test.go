package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// BenchmarkStateApply measures the whole command "state apply" in a network of two nodes, with values of 50 bytes: for new keys, for the
// same file again, and for new values on the other node. The largest file measures how soon it is refused. Use -benchtime 1x.
func BenchmarkStateApply(b *testing.B) {
	for _, keys := range []int{5_000, 50_000, replica.MaxTxnKeys, replica.MaxTxnKeys + 1} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			for b.Loop() {
				n := up(b, 2)
				apply := func(metric, name string, value int) {
					var file strings.Builder
					for i := range keys {
						fmt.Fprintf(&file, "KEY_%d=%050d\n", i, value)
					}
					began := time.Now()
					out, code := n.run(name, file.String(), "state", "apply", "-", "--prefix", "app/", "--prune", "--timeout", soon.String())
					b.ReportMetric(time.Since(began).Seconds(), metric+"-s")
					require.Equal(b, keys <= replica.MaxTxnKeys, code == 0, out)
					n.agree(n.within(soon))
				}
				if keys > replica.MaxTxnKeys {
					apply("refuse", "n1", 1)
					continue
				}
				apply("create", "n1", 1)
				apply("unchanged", "n1", 1)
				apply("overwrite", "n2", 2)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
