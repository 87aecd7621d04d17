// This file carries out DeregisterCriticalServiceAfter.

package consul

import (
	"context"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

const (
	minDeregisterAfter = time.Minute     // as in Consul
	criticalInterval   = 5 * time.Second // between two looks at the instances; guess
)

// criticalTimes holds since when this node's checks have been failing. The zero value is empty.
// It is safe for concurrent use.
type criticalTimes struct {
	mu   sync.Mutex
	byID map[checkRef]criticalTime
}

type criticalTime struct {
	since time.Time
	index uint64 // of the instance, which changes if it has recovered between two looks
}

// reset records that the application is alive.
func (c *criticalTimes) reset(id checkRef) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byID, id)
}

// overdue takes in all instances, and returns the IDs of those that have been failing for longer than they may.
func (c *criticalTimes) overdue(all []*service.Instance, now time.Time) (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := map[checkRef]criticalTime{}
	for _, in := range all {
		for _, check := range checksIn(&in.Entry) {
			after, err := time.ParseDuration(check.Meta[metaDeregisterAfter])
			if err != nil || !check.Failing {
				continue
			}
			ref := checkRef{in.ID, check.name}
			t, known := c.byID[ref]
			if !known || t.index != in.Index {
				t = criticalTime{now, in.Index}
			}
			if next[ref] = t; now.Sub(t.since) >= max(after, minDeregisterAfter) {
				ids = append(ids, in.ID)
			}
		}
	}
	c.byID = next
	return ids
}

// removeCritical deregisters the overdue instances until ctx ends.
func (h *Handler) removeCritical(ctx context.Context) {
	if h.cfg.Registry == nil {
		return
	}
	for ticks := time.Tick(criticalInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		own, _ := h.ownInstances() // without a catalog, no instance is overdue
		for _, id := range h.critical.overdue(own, time.Now()) {
			// The catalog also lists an instance as failing while its node has no address.
			if e, err := h.cfg.Registry.Own(ctx, id); err == nil && e.Failing {
				_ = h.cfg.Registry.Deregister(ctx, id) // the next look tries again
			}
		}
	}
}
