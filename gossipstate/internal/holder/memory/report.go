package memory

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file tells owners that a node refuses their state, and finds the members that refuse this node's.

// KeyFull is the key on members under which a node names the owners whose state it refuses. It exists only while there are any.
// The value is the node's memory budget in bytes (8, big-endian), followed by the first bytes of each owner, sorted.
const KeyFull = "node.full"

const (
	fullLimitBytes = 8
	fullOwnerBytes = 8  // of an owner's key; a collision only causes a false warning
	maxFullOwners  = 32 // keeps the value small, since it must fit on other full nodes

	// A node changes KeyFull at most fullBurst times in a row, and then once every fullEvery. Guesses.
	fullBurst = 6
	fullEvery = 30 * time.Second
)

// encodeFull returns the value of KeyFull for the first maxFullOwners of owners, or nil if there are none.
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

// fullNames reports whether a value of KeyFull names owner, and returns the memory budget in it. A malformed value names no owner.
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

// Reports reads and writes KeyFull for one node.
type Reports struct {
	self      wire.ID
	members   *gossipstate.State
	naming    map[wire.ID]bool // members whose KeyFull named this node when it last changed
	scanned   bool             // the members that were loaded from disk have been checked
	publishes *rate.Limiter    // changes of this node's KeyFull
}

// NewReports returns the Reports of the node self, given its state of members.
func NewReports(self wire.ID, members *gossipstate.State) *Reports {
	return &Reports{self: self, members: members, naming: map[wire.ID]bool{}, publishes: rate.NewLimiter(rate.Every(fullEvery), fullBurst)}
}

func (r *Reports) valueOf(member wire.ID) []byte {
	if rec := r.members.GetOwned(member, KeyFull); rec.Live() {
		return rec.Entry.Value
	}
	return nil
}

// MemberChanged reports a change of a copy on members.
func (r *Reports) MemberChanged(member wire.ID) {
	if _, named := fullNames(r.valueOf(member), r.self); named {
		r.naming[member] = true
	}
}

// Refusing yields the members that refuse this node's state, sorted, each with its memory budget in bytes.
func (r *Reports) Refusing(yield func(member wire.ID, limit uint64) bool) {
	if !r.scanned {
		r.scanned = true
		for _, item := range r.members.Items() {
			r.MemberChanged(item.Owner)
		}
	}
	for _, member := range slices.SortedFunc(maps.Keys(r.naming), wire.ID.Compare) {
		if limit, named := fullNames(r.valueOf(member), r.self); !named {
			delete(r.naming, member)
		} else if !yield(member, limit) {
			return
		}
	}
}

// Update returns the change that makes this node's KeyFull name the lacking owners. It returns nil if the key is up to date, or if the
// rate limit allows no change now.
func (r *Reports) Update(limit int, lacking []gossipstate.ID, now time.Time) []gossipstate.Mutation {
	value := encodeFull(limit, lacking)
	if bytes.Equal(value, r.valueOf(r.self)) || !r.publishes.AllowN(now, 1) {
		return nil
	}
	return []gossipstate.Mutation{{Key: KeyFull, Value: value, Delete: value == nil}}
}
