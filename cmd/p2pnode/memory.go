package main

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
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

	// slack is how much memory the collector may keep for later, in bytes: an idle process needs less. It is looked at once in
	// slackEvery, since giving memory back takes a collection.
	slack      = 1 << 19
	slackEvery = time.Minute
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

// returnMemory gives memory that is free back to the system until ctx ends: by itself Go keeps as much as is in use, and more after a
// flood.
func returnMemory(ctx context.Context) {
	every := time.NewTicker(slackEvery)
	defer every.Stop()
	free := []metrics.Sample{{Name: "/memory/classes/heap/free:bytes"}}
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
		}
		if metrics.Read(free); free[0].Value.Uint64() > slack {
			debug.FreeOSMemory()
		}
	}
}
