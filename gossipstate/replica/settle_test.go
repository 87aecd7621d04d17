package replica

import (
	"fmt"
	"testing/synctest"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// pendingWork names some work that the replica has begun or scheduled, or returns "" if it has none. Periodic work and
// retention times do not count.
func (t *loop) pendingWork() string {
	switch {
	case !t.r.follows && !t.view.Me.Published:
		return "its first publication"
	case t.holder.Pulls().Len() > 0:
		return "a pull"
	case t.view.Life.Busy():
		return "lifetime work"
	case t.view.Disk.Pending():
		return "a disk write"
	}
	for _, p := range t.view.Peers {
		scheduled := p.TakesSyncs && !p.SyncAt.IsZero() && !t.r.follows // a follower polls
		if scheduled || p.InSession() {
			return "a sync"
		}
	}
	for _, tt := range t.topics {
		own, _ := tt.State.Item(t.view.Self)
		if own.Version > tt.Published && len(t.links) > 0 && !t.r.cfg.PullOnly {
			return "an unpublished change on " + tt.Name
		}
	}
	return ""
}

// pendingWork names some pending work of a running node, or returns "". maintained is the latest time since which
// every running node has run its maintenance.
func (c *cluster) pendingWork() (work string, maintained time.Time) {
	synctest.Wait()
	maintained = time.Now()
	for _, n := range c.nodes {
		_ = n.do(c.t.Context(), func(tb *loop) { // it fails if the node has stopped
			if pending := tb.pendingWork(); pending != "" {
				work = fmt.Sprintf("node %d waits for %s", n.index, pending)
			}
			if at := tb.nextMaintenance.Add(-policy.MaintainEvery); at.Before(maintained) {
				maintained = at
			}
		})
	}
	return work, maintained
}

// settle waits until no running node has pending work, the next maintenance of each has found none, and no packet is
// in flight.
func (c *cluster) settle() {
	c.t.Helper()
	const limit = 30 * time.Second
	lastWork, busyAt := "", time.Now()
	for start := time.Now(); time.Since(start) < limit; time.Sleep(10 * time.Millisecond) {
		work, maintained := c.pendingWork()
		if work != "" {
			lastWork, busyAt = work, time.Now()
		}
		inFlight := time.Since(time.Unix(0, c.lastPacket.Load())) <= 2*c.latency // the links add a little to the latency
		if maintained.After(busyAt) && !inFlight {
			return
		}
	}
	c.t.Fatalf("the cluster has not settled within %s; the last report was %q, %s ago", limit, lastWork, time.Since(busyAt))
}
