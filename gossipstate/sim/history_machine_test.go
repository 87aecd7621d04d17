package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// This file holds the faults of machines that keep running, and the load that fills their memory.

const (
	bulkPrefix  = "bulk/" // of keys that only take space
	repeatEvery = 5 * time.Second
	sessionTTL  = 2 * time.Second
)

// repeat runs step every repeatEvery in the background, for d or until the faults end.
func (f *fleet) repeat(d time.Duration, step func()) {
	repairs := f.repairs
	for at := time.Duration(0); at < d; at += repeatEvery {
		f.s.after(at, nil, func() {
			if f.repairs == repairs {
				step()
			}
		})
	}
}

// repairMachines ends the faults of this file.
func (f *fleet) repairMachines() {
	f.repairs++
	f.setLoss(0)
	var paused time.Duration
	for _, n := range f.machines {
		f.setDiskFull(n, false)
		f.setClock(n, 0)
		f.cutPowerAfter(n, 0)
		paused = max(paused, n.frozen-f.s.Now())
	}
	f.wait(paused)
}

func (f *fleet) pause(n *node, d time.Duration) bool {
	if n.proc == nil {
		return false
	}
	f.note("", "pause n%d for %s", n.index, d)
	f.s.freezeNode(n.index, d)
	return true
}

func (f *fleet) setLoss(percent int) bool {
	loss := float64(percent) / 100
	if loss == f.s.cfg.Loss || f.s.SetLoss(loss) != nil {
		return false
	}
	f.note("", "loss %d %%", percent)
	return true
}

func (f *fleet) setClock(n *node, ahead time.Duration) bool {
	if n.ahead == ahead {
		return false
	}
	f.note("", "the clock of n%d is %s ahead", n.index, ahead)
	f.latestWall = f.latestWallTime()
	f.s.setWallClock(n.index, ahead)
	return true
}

func (f *fleet) setDiskFull(n *node, full bool) bool {
	if n.diskFull == full {
		return false
	}
	f.note("", "the disk of n%d is full: %t", n.index, full)
	n.diskFull = full
	return true
}

// cutPowerAfter lets n complete that many more transactions, so the cut can fall between the copies of one batch.
func (f *fleet) cutPowerAfter(n *node, transactions int) bool {
	if n.proc == nil {
		return false
	}
	if n.proc.cutAfter = transactions; transactions > 0 {
		f.note("", "n%d will lose power after %d transactions", n.index, transactions)
	}
	return true
}

func (f *fleet) crashLoop(n *node, d time.Duration) bool {
	f.note("", "n%d restarts again and again for %s", n.index, d)
	f.repeat(d, func() {
		if slices.Contains(f.machines, n) {
			f.s.Restart(n.index, false)
		}
	})
	return true
}

// load writes count new keys that the checker does not follow. A ttl of 0 means no expiry.
func (f *fleet) load(n *node, count int, ttl time.Duration) bool {
	if !acceptsKeys(n) {
		return false
	}
	f.loaded = true
	mutations := make([]gossipstate.Mutation, count)
	for i := range mutations {
		mutations[i] = f.newValue(n, fmt.Sprint(bulkPrefix, f.values), ttl)
	}
	_ = f.s.Write(n.index, mutations...) // the quota or the disk may refuse them
	return true
}

// writeSessions keeps writing batches of count short-lived keys for d.
func (f *fleet) writeSessions(n *node, count int, d time.Duration) bool {
	f.repeat(d, func() { f.load(n, count, sessionTTL) })
	return true
}

// unload deletes the keys that n has loaded, and those of nodes that can no longer do so.
func (f *fleet) unload(n *node) bool {
	if !acceptsKeys(n) {
		return false
	}
	others := f.holders(n)
	var deletes []gossipstate.Mutation
	for r := range mainStateOf(n.proc).Scan(bulkPrefix, "") {
		if r.Live() && !slices.Contains(others, f.s.byID[r.Owner]) {
			deletes = append(deletes, gossipstate.Mutation{Key: r.Entry.Key, Delete: true})
		}
	}
	if len(deletes) == 0 {
		return false
	}
	_ = f.s.Write(n.index, deletes...) // the disk may refuse them
	return true
}

// unloadAll deletes all loaded keys, also those that nodes get back meanwhile.
func (f *fleet) unloadAll() {
	if !f.loaded {
		return
	}
	for _, n := range f.machines {
		f.repeat(day/4, func() { f.unload(n) })
	}
	f.wait(day / 4)
}
