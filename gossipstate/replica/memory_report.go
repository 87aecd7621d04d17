// This file reports on the memory budget: to the application, in the log, and to the owners whose state this node rejects.

package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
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
	// Limiting are the members whose limits are below this node's, and so lower its quotas. They are sorted by owner.
	Limiting []LimitingMember
}

// FullMember is a member whose memory for state is full.
type FullMember struct {
	ID    peer.ID
	Name  string
	Limit uint64 // its Config.MaxMemory, in bytes
}

// NearlyFull reports whether four fifths of the memory are used.
func (r *Room) NearlyFull() bool { return nearly(r.Used, r.Limit) }

func nearly(used, limit int) bool { return used >= limit-limit/5 }

// Room reports how full the replica is. Errors: ErrStopped, ctx's.
func (r *Replica) Room(ctx context.Context) (room Room, err error) {
	err = r.do(ctx, func(t *loop) {
		v, lacking := t.owners(), t.lackingOwners(time.Now())
		room = Room{
			Used: v.footprint(), Limit: t.memory.limit, Refused: peersOf(lacking),
			RefusesEstablished: slices.ContainsFunc(lacking, t.established), RefusedBy: t.report.refusingMembers(v),
			Limiting: t.limitingMembers(), Members: t.quotas.usage(t.members(), t.quota(t.members())),
		}
		for _, name := range r.Topics() {
			room.Quotas = append(room.Quotas, t.quotas.usage(t.topics[name], t.quota(t.topics[name])))
		}
	})
	return room, err
}

// warningInterval is the shortest time between two log lines about the start of one condition. Guess.
const warningInterval = time.Minute

// warning decides when the start and the end of a condition are logged.
type warning struct {
	active bool
	raised time.Time
}

// update reports whether to log that the condition has begun, or that it has ended.
func (w *warning) update(holds bool, now time.Time) (begun, ended bool) {
	begun, ended = holds && !w.active && now.Sub(w.raised) >= warningInterval, !holds && w.active
	if begun {
		w.raised = now
	}
	w.active = begun || holds && w.active
	return begun, ended
}

// keyFull is the key on members under which a node names the owners whose state it refuses. It exists only while there are any.
// The value is the node's memory budget in bytes (8, big-endian), followed by the first bytes of each owner, sorted.
const keyFull = "node.full"

const (
	fullLimitBytes = 8
	fullOwnerBytes = 8  // of an owner's key; a collision only causes a false warning
	maxFullOwners  = 32 // keeps the value small, since it must fit on other full nodes

	// A node changes keyFull at most fullBurst times in a row, and then once every fullEvery. Guesses.
	fullBurst = 6
	fullEvery = 30 * time.Second
)

// encodeFull returns the value of keyFull for the first maxFullOwners of owners, or nil if there are none.
func encodeFull(limit int, owners []gossipstate.ID) []byte {
	if len(owners) == 0 {
		return nil
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(limit))
	for _, owner := range slices.SortedFunc(slices.Values(owners[:min(len(owners), maxFullOwners)]), gossipstate.ID.Compare) {
		value = append(value, owner[:fullOwnerBytes]...)
	}
	return value
}

// fullNames reports whether a value of keyFull names owner, and returns the memory budget in it. A malformed value names no owner.
func fullNames(value []byte, owner gossipstate.ID) (limit uint64, named bool) {
	size := len(value) - fullLimitBytes
	if size <= 0 || size%fullOwnerBytes != 0 || size > maxFullOwners*fullOwnerBytes {
		return 0, false
	}
	for prefix := range slices.Chunk(value[fullLimitBytes:], fullOwnerBytes) {
		if bytes.Equal(prefix, owner[:fullOwnerBytes]) {
			return binary.BigEndian.Uint64(value), true
		}
	}
	return 0, false
}

// memoryReport decides what to log and to publish about full memory budgets, on this node and on others.
type memoryReport struct {
	fullMembers map[gossipstate.ID]bool // members whose keyFull named this node when it last changed
	scanned     bool                    // the members that were loaded from disk have been checked for keyFull
	publishes   *rate.Limiter           // changes of this node's keyFull

	refusing, refusedBy, nearlyFull warning
}

func newMemoryReport() memoryReport {
	return memoryReport{fullMembers: map[gossipstate.ID]bool{}, publishes: rate.NewLimiter(rate.Every(fullEvery), fullBurst)}
}

// memberChanged checks whether owner's keyFull names this node. Call it when owner's copy on the members topic has changed.
func (m *memoryReport) memberChanged(v ownerView, owner gossipstate.ID) {
	if _, named := fullNames(v.described(owner, keyFull), v.self); named {
		m.fullMembers[owner] = true
	}
}

// refusingMembers lists the running members whose keyFull names this node, sorted by owner.
func (m *memoryReport) refusingMembers(v ownerView) (members []FullMember) {
	if !m.scanned {
		m.scanned = true
		for _, item := range v.members().Items() {
			m.memberChanged(v, item.Owner)
		}
	}
	for _, owner := range slices.SortedFunc(maps.Keys(m.fullMembers), gossipstate.ID.Compare) {
		limit, named := fullNames(v.described(owner, keyFull), v.self)
		switch status := v.live.Status(owner); {
		case !named:
			delete(m.fullMembers, owner)
		case status == liveness.Alive || status == liveness.Suspect:
			members = append(members, FullMember{ID: PeerOf(owner), Name: string(v.described(owner, keyName)), Limit: limit})
		}
	}
	return members
}

// update returns the change that makes this node's keyFull name the lacking owners. It returns nil if the key is up to date, or if the
// rate limit allows no change now.
func (m *memoryReport) update(v ownerView, limit int, lacking []gossipstate.ID, now time.Time) []gossipstate.Mutation {
	value := encodeFull(limit, lacking)
	if bytes.Equal(value, v.described(v.self, keyFull)) || !m.publishes.AllowN(now, 1) {
		return nil
	}
	return []gossipstate.Mutation{{Key: keyFull, Value: value, Delete: value == nil}}
}

// warn logs the conditions that have begun or ended since the last call.
func (m *memoryReport) warn(log *slog.Logger, v ownerView, limit int, lacking []gossipstate.ID, now time.Time) {
	used := v.footprint()
	if begun, _ := m.nearlyFull.update(nearly(used, limit), now); begun && len(lacking) == 0 {
		log.Warn("state memory is nearly full: raise state.max_memory, or delete keys", "used_bytes", used, "limit_bytes", limit)
	}
	switch begun, ended := m.refusing.update(len(lacking) > 0, now); {
	case begun:
		log.Warn("state memory is full, so this node refuses updates of other nodes: raise state.max_memory, or delete keys",
			"used_bytes", used, "limit_bytes", limit, "owners", len(lacking), "first", PeerOf(lacking[0]))
	case ended:
		log.Info("this node no longer refuses updates for lack of memory", "used_bytes", used, "limit_bytes", limit)
	}
	members := m.refusingMembers(v)
	switch begun, ended := m.refusedBy.update(len(members) > 0, now); {
	case begun:
		log.Warn("members refuse this node's writes because their state memory is full: raise state.max_memory there, or delete keys",
			"members", len(members), "first", members[0].ID, "name", members[0].Name)
	case ended:
		log.Info("no member refuses this node's writes any more")
	}
}

// lackingOwners lists the owners whose newest state this node lacks because it does not fit, the longest-lived first.
func (t *loop) lackingOwners(now time.Time) (owners []gossipstate.ID) {
	v := t.owners()
	t.memory.pruneLacking(v, func(tt *topicState, d *gossipstate.Digest) bool {
		return t.refusal(tt, &wire.Update{Digest: *d}, arrival{}, now) != ""
	}, now)
	for _, key := range t.memory.lackingByAge(v) {
		owners = append(owners, key.owner)
	}
	return slices.Compact(owners)
}

// checkMemory reports what is refused for lack of memory, here and at other members, and pulls the copies that fit again.
func (t *loop) checkMemory(now time.Time) {
	t.memory.rejected.expire(now)
	v, lacking := t.owners(), t.lackingOwners(now)
	if t.me.Writable() {
		if change := t.report.update(v, t.memory.limit, lacking, now); change != nil {
			if _, err := t.commit(t.members(), change, now); err != nil {
				t.r.log.Debug("cannot publish which owners this node refuses; it will try again", "error", err)
			}
		}
	}
	t.report.warn(t.r.log, v, t.memory.limit, lacking, now)
	t.quotas.warn(t.r.log, t.userTopics(), t.quota, now)
	for _, c := range t.memory.takeFitting(v) {
		t.requestPull(t.topics[c.topic], c.owner, c.from, now)
	}
}
