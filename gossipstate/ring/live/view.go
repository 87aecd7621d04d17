// This file holds the read side of a ring: lookups, status and watches.

package live

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
)

// view is a table with a cache of its placements.
type view struct {
	table *ring.Table
	cache *cache // nil if the ring has no members
}

// cache holds placements by number of replicas and partition. It is filled on demand, and replaced when the fingerprint changes.
type cache struct {
	placements [ring.MaxReplicas]atomic.Pointer[[ring.Partitions]atomic.Pointer[Placement]]
	peers      sync.Map // gossipstate.ID to peer.ID, so that all placements share one string per member
}

// next returns the view of the given members, which are sorted by ID. It is v itself if nothing has changed.
func (v *view) next(name string, members []ring.Member) *view {
	if slices.Equal(members, v.table.Members()) {
		return v
	}
	next := &view{table: ring.NewTable(name, members), cache: v.cache}
	if v.cache == nil || next.table.Fingerprint() != v.table.Fingerprint() {
		next.cache = new(cache)
	}
	return next
}

// Ring is a handle on one ring. It always shows the latest state, and is safe for concurrent use.
type Ring struct {
	rings *Rings
	name  string
}

// Name returns the name of the ring.
func (r *Ring) Name() string { return r.name }

// Table returns this node's present view of the ring. replica.PeerOf converts its member IDs.
func (r *Ring) Table() *ring.Table { return r.rings.current.Load().view(r.name).table }

// Placement says which members are responsible for a key; ring.Placement describes the lists.
type Placement struct {
	Fingerprint ring.Fingerprint // of the table that gave the placement
	Partition   ring.Partition
	Owners      []peer.ID // should hold the key; includes members that are down
	Serving     []peer.ID // read from these; has a substitute for each owner that is down
	Writers     []peer.ID // write to these: Serving, and the members that need the key for a handoff
}

// Lookup returns the placement of key with the given number of replicas. It does not block, and allocates only the lists once the
// partition is cached. The lists are empty if the ring has no such members. Lookup panics if ring.CheckReplicas rejects replicas.
func (r *Ring) Lookup(key []byte, replicas int) Placement {
	if err := ring.CheckReplicas(replicas); err != nil {
		panic(err)
	}
	v, p := r.rings.current.Load().view(r.name), ring.PartitionOf(key)
	if v.cache == nil {
		return Placement{Fingerprint: v.table.Fingerprint(), Partition: p}
	}
	slots := &v.cache.placements[replicas-1]
	if slots.Load() == nil {
		slots.CompareAndSwap(nil, new([ring.Partitions]atomic.Pointer[Placement]))
	}
	slot := &slots.Load()[p]
	if slot.Load() == nil {
		slot.Store(v.place(p, replicas))
	}
	return slot.Load().clone()
}

// clone copies the lists of p with one allocation.
func (p *Placement) clone() Placement {
	copied, all := *p, make([]peer.ID, len(p.Owners)+len(p.Serving)+len(p.Writers))
	for _, list := range []*[]peer.ID{&copied.Owners, &copied.Serving, &copied.Writers} {
		if n := copy(all, *list); n > 0 {
			*list, all = all[:n:n], all[n:]
		}
	}
	return copied
}

func (v *view) place(p ring.Partition, replicas int) *Placement {
	placed := v.table.Place(p, replicas)
	writers := v.cache.peersOf(placed.Writers)
	serving := slices.Clip(writers[:len(placed.Serving)])
	owners := serving
	if !slices.Equal(placed.Owners, placed.Serving) {
		owners = v.cache.peersOf(placed.Owners)
	}
	return &Placement{Fingerprint: v.table.Fingerprint(), Partition: p, Owners: owners, Serving: serving, Writers: writers}
}

func (c *cache) peersOf(ids []gossipstate.ID) []peer.ID {
	peers := make([]peer.ID, len(ids))
	for i, id := range ids {
		p, ok := c.peers.Load(id)
		if !ok {
			p, _ = c.peers.LoadOrStore(id, replica.PeerOf(id))
		}
		peers[i] = p.(peer.ID)
	}
	return peers
}

// Change is what this node must do to follow the ring; ring.Change describes the lists.
type Change struct {
	Fingerprint ring.Fingerprint // pass it to Ready when the gained partitions are copied
	// Member reports whether this node is a member that may call Ready. It is false until all nodes have seen this node join.
	Member  bool
	Gained  []ring.Partition
	Sources []Source
	Lost    []ring.Partition
}

// Source is a member from which partitions can be copied.
type Source struct {
	ID         peer.ID
	Partitions []ring.Partition
}

// Watch yields the partitions that this node gains and loses with the given number of replicas. The first Change has all partitions that
// the node needs as Gained. Another follows whenever the fingerprint changes, even if it gains and loses nothing, because a leaving member
// may be waiting for Ready. A slow consumer gets fewer, larger changes.
//
// A substitute gains a partition when the owner is dropped, not when it goes down. An error ends the sequence: ring.ErrInvalid,
// replica.ErrStopped or that of ctx.
func (r *Ring) Watch(ctx context.Context, replicas int) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		err := ring.CheckReplicas(replicas)
		for last := new(view); err == nil; {
			s := r.rings.current.Load()
			// Comparing caches also detects a fingerprint that changed and changed back, during which Ready may have failed.
			if v := s.view(r.name); last.table == nil || v.cache != last.cache {
				if !yield(r.change(last.table, v.table, replicas), nil) {
					return
				}
				last = v
			}
			err = r.rings.await(ctx, s.replaced)
		}
		yield(Change{}, err)
	}
}

func (r *Ring) change(old, t *ring.Table, replicas int) Change {
	c := t.ChangeSince(old, r.rings.self, replicas)
	_, err := t.Ready(t, r.rings.self)
	return Change{Fingerprint: t.Fingerprint(), Member: err == nil, Gained: c.Gained, Sources: sourcesOf(c.Sources), Lost: c.Lost}
}

// Sources returns the present sources of the given partitions. Call it when a source of a Change has failed, or has refused because it
// has lost a partition in the meantime.
func (r *Ring) Sources(partitions []ring.Partition, replicas int) []Source {
	return sourcesOf(r.Table().Sources(r.rings.self, partitions, replicas))
}

func sourcesOf(sources []ring.Source) (converted []Source) {
	for _, s := range sources {
		converted = append(converted, Source{replica.PeerOf(s.ID), s.Partitions})
	}
	return converted
}
