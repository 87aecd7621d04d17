package main

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

const (
	// besideState is the memory, in bytes, that the process may use in addition to the replicated state before the
	// garbage collector runs more often. Measured: 11 MiB when idle, 35 MiB under attack.
	besideState = 48 << 20

	// smallBudget is the largest budget of which a second copy fits into besideState, in bytes.
	smallBudget = 16 << 20

	// raftLog is added for a node that may be a voter, in bytes: its log of up to 72 MiB with its indexes, and room for the heap to grow.
	// Without it, the collector would run all the time once the log is full.
	raftLog = 144 << 20

	// growth is by how many percent a large heap may grow before it is collected; Go's default is 100.
	growth = 50

	// headroom is by how many bytes a small heap may grow. Otherwise a busy node collects every few seconds, and each collection
	// delays the changes that it forwards. An idle node does not allocate this much within returnEvery.
	headroom = 24 << 20

	// startAllocations is how many bytes a process allocates before it gets that headroom. A start creates most of the long-lived
	// objects, and with few collections they would be scattered over pages that can never be returned. Measured: a start
	// allocates about 10 MiB, and such pages take 4 MiB.
	startAllocations = 48 << 20

	// startGrowth replaces growth until then. Measured: with growth, a third of a start's CPU time goes into five collections.
	startGrowth = 200

	// A starting node gets the headroom at once if it sends busyPushes frames within watchEvery (guess). That rate is
	// watched only for watchStartFor, so that it does not keep waking an idle node.
	busyPushes    = 10
	watchEvery    = 250 * time.Millisecond
	watchStartFor = 30 * time.Second

	// leastHeap is the size that Go assumes for any smaller heap, in bytes.
	leastHeap = 4 << 20

	// returnEvery is how often unused memory is returned to the system. That takes a collection, which an idle node needs about as
	// often anyway.
	returnEvery = time.Minute
)

// collector adapts Go's garbage collector to the node. The zero value is ready for use.
type collector struct{ busy atomic.Bool }

// boundMemory sets a soft memory limit derived from the state's memory budget. GOMEMLIMIT and GOGC take precedence if
// they are set.
func (c *collector) boundMemory(cfg *node.Config) {
	c.followHeap()
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		limit := besideState + int64(cfg.State.MaxMemory)<<20
		if cfg.State.MaxMemory<<20 > smallBudget {
			limit += int64(cfg.State.MaxMemory) << 20 // one owner may fill the budget, and is held twice during a transfer or an export
		}
		if len(cfg.Consensus.Voters) > 0 {
			limit += raftLog
		}
		debug.SetMemoryLimit(limit)
	}
}

// followHeap calls adjustGrowth now, and after each collection.
func (c *collector) followHeap() {
	c.adjustGrowth()
	runtime.AddCleanup(new(*byte), (*collector).followHeap, c)
}

// adjustGrowth sets the collector's target for the present heap, unless the user has set one.
func (c *collector) adjustGrowth() {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(heap)
	debug.SetGCPercent(growthFor(heap[0].Value.Uint64(), heap[1].Value.Uint64(), c.busy.Load()))
}

// watchStart grants the headroom early if the node starts into a busy network. counts returns the replica's counters.
func (c *collector) watchStart(ctx context.Context, counts func() []replica.Count) {
	var before uint64
	for range watchStartFor / watchEvery {
		select {
		case <-ctx.Done():
			return
		case <-time.After(watchEvery):
		}
		sent := sentPushes(counts())
		if sent-before >= busyPushes {
			c.busy.Store(true)
			c.adjustGrowth()
			return
		}
		before = sent
	}
}

func sentPushes(counts []replica.Count) uint64 {
	for _, c := range counts {
		if c.Name == replica.CountPush && c.Label == "sent" {
			return c.N
		}
	}
	return 0
}

// growthFor returns by how many percent the heap may grow, given the bytes that are live and those allocated since the start.
func growthFor(live, allocated uint64, busy bool) int {
	if allocated < startAllocations && !busy {
		return startGrowth
	}
	return max(growth, int(100*headroom/max(live, leastHeap)))
}

// returnMemory periodically returns unused memory to the operating system until ctx is done. Otherwise the Go runtime
// would retain as much as is in use, and more after a flood.
func returnMemory(ctx context.Context) {
	every := time.NewTicker(returnEvery)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
			debug.FreeOSMemory()
		}
	}
}
