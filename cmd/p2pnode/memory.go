package main

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

const (
	// besideState is what a process may take beside the state of all members before Go's collector works harder, in bytes. Measured:
	// 11 MiB idle, 35 under attack.
	besideState = 48 << 20

	// raftLog is added for a node that may be a voter, in bytes: its log of up to 72 MiB with its indexes, and room for the heap to grow.
	// Without it, the collector would run all the time once the log is full.
	raftLog = 144 << 20

	// growth is by how many percent the heap may grow before it is collected; Go's own is 100. Measured: a node that has written for
	// two minutes takes 41 MiB instead of 44, and answers no later.
	growth = 50

	// returnEvery is how often unused memory is returned to the system. That takes a collection, which an idle node needs about as
	// often anyway.
	returnEvery = time.Minute
)

// boundMemory has the collector keep the process near what its state may take. GOMEMLIMIT and GOGC, when they are set, count instead.
func boundMemory(cfg *node.Config) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(growth)
	}
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		limit := besideState + int64(cfg.State.MaxMemory)<<20
		if cfg.Profile != node.ProfileWAN || cfg.IsPrivate() {
			limit += int64(cfg.State.MaxMemory) << 20 // one owner may fill the budget, and is held twice during a transfer or an export
		}
		if len(cfg.Consensus.Voters) > 0 {
			limit += raftLog
		}
		debug.SetMemoryLimit(limit)
	}
}

// returnMemory returns garbage and free pages to the system until ctx ends. By itself Go keeps as much as is in use, and more after a
// flood.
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
