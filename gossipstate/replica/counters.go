// This file holds the replica's event counters and their names.

package replica

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// Count is one counter of a replica: the number of events with the given Name and Label.
type Count struct {
	Name  string // one of the Count* names
	Label string // the reason or result, from a fixed set
	N     uint64
}

// Counter names. The comments list each counter's labels.
const (
	CountWrites      = "writes"       // local writes: applied, refused; delayed by back pressure
	CountApplied     = "applied"      // remote updates applied, by source: rumor (or push), sync, beat, import
	CountDropped     = "dropped"      // remote updates not applied: stale, gap, malformed, too_large, bad_signature, ...
	CountSync        = "sync"         // sync sessions: equal, repaired, failed, faulty, refused, served
	CountSyncBytes   = "sync_bytes"   // bytes on sync streams: in, out
	CountPull        = "pull"         // pulls after a gap: ok, failed; not started: refused, flagged
	CountBeat        = "beat"         // beats received: fresh, stale, unknown_anchor, over_budget, forged; streams: refused, malformed
	CountBeatBytes   = "beat_bytes"   // bytes on beat streams: in, out
	CountAccusation  = "accusation"   // local: lists published, refuting digests, failed writes; remote: malformed, early, ...
	CountProbe       = "probe"        // probes: dials (reached, port_refused, ...); neighbours asked; refused: over_rate, ...
	CountPublish     = "publish"      // rumors published: ok, pushed, failed
	CountPush        = "push"         // push frames: sent, survey, graft; messages: duplicate, handed_over; streams: failed, refused
	CountPushBytes   = "push_bytes"   // bytes on push streams: in, out
	CountLagged      = "lagged"       // events not delivered to slow watchers: state, members
	CountTransition  = "transition"   // status changes, by new status: alive, suspect, dead, left, forgotten
	CountStoreFailed = "store_failed" // failed disk writes, by whose state: own, others

	CountReaders     = "readers"      // accepted, full, stream_refused, sync_failed, rumor_dropped
	CountReaderBytes = "reader_bytes" // bytes on feed streams and in rumors for readers: in, out

	CountKeep         = "keep"              // entries written as a keeper: adopted, reasserted, withdrawn; given up early: not_permitted
	CountAccess       = "access"            // peers: admitted, revoked, not_member, told, over_rate; owners: dropped; lists: served, ...
	CountEquivocation = "equivocation"      // owners that signed two histories: proved; evicted (the proof was dropped)
	CountForget       = "forget"            // owners: forgotten, evicted, expired, returned, dormant, woken; this node: told, ...
	CountIdentity     = "identity_conflict" // duplicates of this identity: generation raised, stopped, refused to start, copied
)

// counters is safe for concurrent use. Its size is bounded because all names and labels are constants of this package.
type counters struct {
	mu sync.Mutex
	n  map[countKey]uint64
}

type countKey struct{ name, label string }

func (c *counters) add(name, label string, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = map[countKey]uint64{}
	}
	c.n[countKey{name, label}] += n
}

// set stores a total that is counted elsewhere. A total of 0 creates no counter.
func (c *counters) set(name, label string, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && c.n != nil {
		c.n[countKey{name, label}] = n
	}
}

func (c *counters) one(name, label string) { c.add(name, label, 1) }

// snapshot returns all counters, sorted by name and then label.
func (c *counters) snapshot() []Count {
	c.mu.Lock()
	n := maps.Clone(c.n)
	c.mu.Unlock()
	counts := make([]Count, 0, len(n))
	for k, v := range n {
		counts = append(counts, Count{Name: k.name, Label: k.label, N: v})
	}
	slices.SortFunc(counts, func(a, b Count) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Label, b.Label))
	})
	return counts
}
