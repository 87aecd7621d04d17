package replica

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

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
func (t *table) publishFull(refused []gossipstate.ID, now time.Time) {
	value := encodeFull(t.r.cfg.MaxMemory, refused)
	if !t.me.published || t.me.conflict || bytes.Equal(value, t.describedAs(t.r.self, keyFull)) || !t.budget.publishes.AllowN(now, 1) {
		return
	}
	if _, err := t.commit(t.members(), []gossipstate.Mutation{{Key: keyFull, Value: value, Delete: value == nil}}, now); err != nil {
		t.r.log.Debug("cannot publish which owners this node refuses; it will try again", "error", err)
	}
}

// noteFull follows a change of an owner's copy on members.
func (t *table) noteFull(owner gossipstate.ID) {
	if _, named := fullNames(t.describedAs(owner, keyFull), t.r.self); named {
		t.budget.fullMembers[owner] = true
	}
}

// refusingMembers lists the running members whose keyFull names this node, sorted by owner.
func (t *table) refusingMembers() (members []FullMember) {
	for _, owner := range slices.SortedFunc(maps.Keys(t.budget.fullMembers), gossipstate.ID.Compare) {
		limit, named := fullNames(t.describedAs(owner, keyFull), t.r.self)
		switch status := t.live.Status(owner); {
		case !named:
			delete(t.budget.fullMembers, owner)
		case status == liveness.Alive || status == liveness.Suspect:
			members = append(members, FullMember{ID: PeerOf(owner), Name: t.nameOf(owner), Limit: limit})
		}
	}
	return members
}
