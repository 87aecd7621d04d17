// This file reports how much of its memory budget and of its quotas this node uses.

package replica

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Room is the memory usage of a replica, and what is refused for lack of memory.
type Room struct {
	Used, Limit int // bytes of memory for the state of all owners; Limit is Config.MaxMemory, which local writes may exceed

	// Refused are the owners whose newest state this node lacks because it does not fit, the longest-lived first; at most 1,024.
	Refused []peer.ID
	// RefusesEstablished reports whether one of them has been seen alive for half of this node's uptime, or for an hour. If none
	// has, the cause may be a flood of new identities.
	RefusesEstablished bool
	// RefusedBy are the running members that report having no memory for this node's state. The reports are not verified.
	RefusedBy []FullMember

	Quotas []Quota // one for each configured topic, in the configured order
	// Members is the quota on the topic members. An authority keeps its access list there.
	Members Quota
}

// FullMember is a member whose memory for state is full.
type FullMember struct {
	ID    peer.ID
	Name  string
	Limit uint64 // its Config.MaxMemory, in bytes
}

// NearlyFull reports whether four fifths of the memory are used.
func (r *Room) NearlyFull() bool { return limits.Nearly(r.Used, r.Limit) }

// Room reports how full the replica is. Errors: ErrStopped, ctx's.
func (r *Replica) Room(ctx context.Context) (room Room, err error) {
	err = r.do(ctx, func(t *loop) {
		lacking := t.view.LackingOwners(time.Now())
		room = Room{
			Used: t.view.Memory.Footprint(), Limit: r.cfg.MaxMemory, Refused: peersOf(lacking),
			RefusesEstablished: slices.ContainsFunc(lacking, t.view.Established),
			Members:            quotaOf(t.view, t.view.Members()),
		}
		for _, m := range t.view.RefusingMembers() {
			room.RefusedBy = append(room.RefusedBy, FullMember{ID: PeerOf(m.ID), Name: m.Name, Limit: m.Limit})
		}
		for _, tt := range t.view.UserTopics() {
			room.Quotas = append(room.Quotas, quotaOf(t.view, tt))
		}
	})
	return room, err
}

func quotaOf(view *holder.View, tt *holder.Topic) Quota {
	used := tt.Own().Usage()
	q := Quota{Topic: tt.Name, Entries: used.Entries, Bytes: used.Bytes}
	if limits := view.Quota(tt); limits != wire.BaseLimits() {
		q.Max = limits
	}
	return q
}

// Quota is how much of its quota this node uses on a topic. It excludes entries that are deleted automatically
// when a write needs the space: expendable keys, and tombstones that hide no value of another owner.
type Quota struct {
	Topic          string
	Entries, Bytes int
	Max            wire.Limits // the quota; the zero value means the base limits
}

// Limits returns the size up to which this node's state may grow.
func (q Quota) Limits() wire.Limits { return cmp.Or(q.Max, wire.BaseLimits()) }

// NearlyFull reports whether four fifths of the entries or of the bytes are used.
func (q Quota) NearlyFull() bool {
	return limits.Nearly(q.Entries, q.Limits().Entries) || limits.Nearly(q.Bytes, q.Limits().Bytes)
}

// SetExpendable names this node's owned keys ("~/", "work/") that may be deleted when a write would otherwise exceed the quota.
// The keys under one prefix are deleted together, in the same commit as that write; earlier prefixes go first. Each call replaces
// the previous list, which is not stored. The worker pool of a node uses this for finished jobs. Errors: ErrStopped, ctx's.
func (t *Topic) SetExpendable(ctx context.Context, prefixes []string) error {
	prefixes = slices.DeleteFunc(slices.Clone(prefixes), func(prefix string) bool { return gossipstate.Shared(t.name, prefix) })
	return t.do(ctx, func(tb *loop, _ *topicState) { tb.holder.SetExpendable(t.name, prefixes) })
}
