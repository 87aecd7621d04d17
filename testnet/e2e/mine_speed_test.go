package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
	"github.com/p2pnode/p2pnode/testnet"
)

// upForMining starts workers with one thread each, and a btcd for which they never solve a block.
func upForMining(b *testing.B, workers int, logLevel string) *btcd {
	o := real(b)
	o.Config = fmt.Sprintf("[work]\nthreads = 1\n[log]\nformat = \"json\"\nlevel = %q\n", logLevel)
	chain := startBtcd(upWith(b, o, workers), &chaincfg.RegressionNetParams)
	chain.setTarget(impossible)
	return chain
}

// BenchmarkMineNewTip measures the time until the last worker hashes on top of a competing block: from the request that
// makes btcd generate the block, and from btcd's reply to the long poll.
func BenchmarkMineNewTip(b *testing.B) {
	const workers = 16
	chain := upForMining(b, workers, "debug")
	chain.mine().await("all workers", func(l minerLine) bool { return l.Workers == workers && l.Rate > 0 })
	asked := map[int]time.Time{} // by the next height
	for height := 2; b.Loop(); height++ {
		asked[height] = time.Now()
		chain.call("generate", 1)
		time.Sleep(1500 * time.Millisecond)
	}
	var logs []map[string]time.Time
	for i := range workers {
		logs = append(logs, searchesOf(chain.n, fmt.Sprint("n", i+1)))
	}
	delays := map[string][]time.Duration{}
	for height, at := range asked {
		var began []time.Time
		for _, log := range logs {
			began = append(began, log[fmt.Sprint("block-", height)])
		}
		require.NotContains(b, began, time.Time{})
		last := slices.MaxFunc(began, time.Time.Compare)
		announced, _ := chain.announced.Load(height)
		delays["request"], delays["reply"] = append(delays["request"], last.Sub(at)), append(delays["reply"], last.Sub(announced.(time.Time)))
	}
	for from, d := range delays {
		slices.Sort(d)
		b.ReportMetric(d[len(d)/2].Seconds()*1e3, from+"-median-ms")
		b.ReportMetric(slices.Max(d).Seconds()*1e3, from+"-max-ms")
	}
}

// searchesOf returns when a node began to search the first job of each name, according to its log.
func searchesOf(n testNet, name string) map[string]time.Time {
	var log bytes.Buffer
	require.NoError(n.t, testnet.Logs(n.t.Context(), n.o, name, &log))
	began := map[string]time.Time{}
	for line := range bytes.Lines(log.Bytes()) {
		var record struct{ TS, Msg, Name string }
		if json.Unmarshal(line, &record) == nil && record.Msg == "searching a job" && began[record.Name].IsZero() {
			at, err := time.Parse("2006-01-02T15:04:05.000Z0700", record.TS)
			require.NoError(n.t, err)
			began[record.Name] = at
		}
	}
	return began
}

// BenchmarkMineRate compares mining with a worker on each core to the bare kernel on each core, before and after. The 10 s over which
// the miner takes its rate include a new tip and a new extranonce.
func BenchmarkMineRate(b *testing.B) {
	cores := runtime.GOMAXPROCS(0)
	chain := upForMining(b, cores, "info")
	var mined, bare float64
	for b.Loop() {
		bare += kernelRate(cores) / 2
		m := chain.mine()
		time.Sleep(6 * time.Second)
		chain.call("generate", 1)
		time.Sleep(6 * time.Second)
		mined += m.interrupt().Rate
		bare += kernelRate(cores) / 2
	}
	b.ReportMetric(mined/float64(b.N)/1e6, "MH/s")
	b.ReportMetric(mined/bare, "mining/kernel")
}

func kernelRate(threads int) float64 {
	const slice = 1 << 16
	kernel := sha256d.NewKernel(sha256d.Header{}, nonce.Target{31: 1})
	var tried atomic.Uint64
	var wg sync.WaitGroup
	time.Sleep(500 * time.Millisecond) // for the workers to stop
	began := time.Now()
	for range threads {
		wg.Go(func() {
			for ; time.Since(began) < 2*time.Second; tried.Add(slice) {
				kernel.Scan(nonce.Range{End: slice})
			}
		})
	}
	wg.Wait()
	return float64(tried.Load()) / time.Since(began).Seconds()
}
