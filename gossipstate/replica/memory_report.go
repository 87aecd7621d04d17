package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// Room describes how full a replica is, and what is refused for lack of memory.
type Room struct {
	Used, Limit int // bytes of memory for the state of all owners; Limit is Config.MaxMemory, which own writes may exceed

	// Refused are the owners whose newest state this node lacks because it does not fit, the longest-known first; at most 1,024.
	Refused []peer.ID
	// RefusesEstablished reports whether one of them has been seen alive for half of this node's uptime, or for an hour. If none
	// has, the cause may be a flood of new identities.
	RefusesEstablished bool
	// RefusedBy are the running members that report having no room for this node's state. The reports are not verified.
	RefusedBy []FullMember

	Quotas []Quota // one for each topic of the configuration, in its order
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
		t.dropSettledRefusals(time.Now())
		refused := t.refusedOwners()
		room = Room{
			Used: t.footprint(), Limit: r.cfg.MaxMemory, Refused: peersOf(refused),
			RefusesEstablished: slices.ContainsFunc(refused, t.established), RefusedBy: t.refusingMembers(),
		}
		for _, name := range r.cfg.Topics {
			room.Quotas = append(room.Quotas, t.quota(t.topics[name]))
		}
	})
	return room, err
}

// budget is what the table remembers about the memory budget and the quotas.
type budget struct {
	refused     refusedCopies
	fullMembers map[gossipstate.ID]bool // members whose keyFull named this node when it last changed
	publishes   *rate.Limiter           // changes of this node's keyFull
	expendable  map[string][]string     // by topic: see Topic.SetExpendable

	started    bool // checkRoom has looked at the members that were loaded from disk
	nextQuotas time.Time

	refusing, refusedBy, nearlyFull warning
	quotas                          map[string]*warning // by topic
}

func newBudget(topics []string) budget {
	b := budget{
		refused: refusedCopies{}, fullMembers: map[gossipstate.ID]bool{}, publishes: rate.NewLimiter(rate.Every(fullEvery), fullBurst),
		expendable: map[string][]string{}, quotas: map[string]*warning{},
	}
	for _, name := range topics {
		b.quotas[name] = &warning{}
	}
	return b
}

// warningPause is the shortest time between two log lines about the start of one condition. Guess.
const warningPause = time.Minute

// warning decides when the start and the end of a condition are logged.
type warning struct {
	active bool
	raised time.Time
}

// update reports whether to log that the condition has begun, or that it has ended.
func (w *warning) update(holds bool, now time.Time) (begun, ended bool) {
	begun, ended = holds && !w.active && now.Sub(w.raised) >= warningPause, !holds && w.active
	if begun {
		w.raised = now
	}
	w.active = begun || holds && w.active
	return begun, ended
}

// checkMemory reports what is refused for lack of memory, here and at other members, and fetches what fits again.
func (t *loop) checkMemory(now time.Time) {
	if !t.budget.started {
		t.budget.started = true
		for _, item := range t.members().state.Items() {
			t.noteFull(item.Owner)
		}
	}
	t.dropSettledRefusals(now)
	refused := t.refusedOwners()
	t.publishFull(refused, now)
	t.logMemory(refused, now)
	t.logRefusingMembers(now)
	t.logQuotas(now)
	t.retryRefused(now)
}

func (t *loop) logMemory(refused []gossipstate.ID, now time.Time) {
	used, limit := t.footprint(), t.r.cfg.MaxMemory
	if begun, _ := t.budget.nearlyFull.update(nearly(used, limit), now); begun && len(refused) == 0 {
		t.r.log.Warn("state memory is nearly full: raise state.max_memory, or delete keys", "used_bytes", used, "limit_bytes", limit)
	}
	switch begun, ended := t.budget.refusing.update(len(refused) > 0, now); {
	case begun:
		t.r.log.Warn("state memory is full, so this node refuses updates of other nodes: raise state.max_memory, or delete keys",
			"used_bytes", used, "limit_bytes", limit, "owners", len(refused), "first", PeerOf(refused[0]))
	case ended:
		t.r.log.Info("this node no longer refuses updates for lack of memory", "used_bytes", used, "limit_bytes", limit)
	}
}

func (t *loop) logRefusingMembers(now time.Time) {
	members := t.refusingMembers()
	switch begun, ended := t.budget.refusedBy.update(len(members) > 0, now); {
	case begun:
		t.r.log.Warn("members refuse this node's writes because their state memory is full: raise state.max_memory there, or delete keys",
			"members", len(members), "first", members[0].ID, "name", members[0].Name)
	case ended:
		t.r.log.Info("no member refuses this node's writes any more")
	}
}

// keyFull is the key on members under which a node names the owners whose state it refuses. It exists only while there are any.
// The value is the node's memory budget in bytes (8, big-endian), followed by the first bytes of each owner, sorted.
const keyFull = "node.full"

const (
	fullLimitBytes = 8
	fullOwnerBytes = 8  // of an owner's key; a collision only causes a needless warning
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

// publishFull brings this node's keyFull up to date with the owners that it refuses.
func (t *loop) publishFull(refused []gossipstate.ID, now time.Time) {
	value := encodeFull(t.r.cfg.MaxMemory, refused)
	if !t.me.Writable() || bytes.Equal(value, t.members().describedAs(t.r.self, keyFull)) || !t.budget.publishes.AllowN(now, 1) {
		return
	}
	if _, err := t.commit(t.members(), []gossipstate.Mutation{{Key: keyFull, Value: value, Delete: value == nil}}, now); err != nil {
		t.r.log.Debug("cannot publish which owners this node refuses; it will try again", "error", err)
	}
}

// noteFull follows a change of an owner's copy on members.
func (t *loop) noteFull(owner gossipstate.ID) {
	if _, named := fullNames(t.members().describedAs(owner, keyFull), t.r.self); named {
		t.budget.fullMembers[owner] = true
	}
}

// refusingMembers lists the running members whose keyFull names this node, sorted by owner.
func (t *loop) refusingMembers() (members []FullMember) {
	for _, owner := range slices.SortedFunc(maps.Keys(t.budget.fullMembers), gossipstate.ID.Compare) {
		limit, named := fullNames(t.members().describedAs(owner, keyFull), t.r.self)
		switch status := t.live.Status(owner); {
		case !named:
			delete(t.budget.fullMembers, owner)
		case status == liveness.Alive || status == liveness.Suspect:
			members = append(members, FullMember{ID: PeerOf(owner), Name: t.members().nameOf(owner), Limit: limit})
		}
	}
	return members
}
