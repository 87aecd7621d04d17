// This file holds the limits on one owner's state: those that this node accepts and advertises, and the smallest ones among the members,
// which are this node's quota.

package holder

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keyLimits is the key on members under which a node advertises the largest state that it accepts of one owner on one topic: entries
// and bytes, in decimal, separated by a space. The names of features may follow.
const keyLimits = "node.limits"

// maxLimits is the longest value of keyLimits, in bytes.
const maxLimits = 64

// The features of a node of a trusted network. One that has featureReviews does not name featureSettles, because release 0.4
// would then expect it to act on handovers.
const (
	featureSettles = "settles" // release 0.4
	featureReviews = "reviews" // see package lifetime
	featureMemory  = "memory=" // followed by the memory budget in KiB
)

// encodeLimits returns the value of keyLimits, or nil for the base limits without features.
func encodeLimits(l wire.Limits, trusted bool, memory int) []byte {
	switch {
	case trusted:
		return fmt.Appendf(nil, "%d %d %s %s%d", l.Entries, l.Bytes, featureReviews, featureMemory, memory>>10)
	case l == wire.BaseLimits():
		return nil
	}
	return fmt.Appendf(nil, "%d %d", l.Entries, l.Bytes)
}

// hasFeature reports whether a value of keyLimits names a feature. An older release replaces the value when it starts.
func hasFeature(value []byte, feature string) bool {
	for field := range bytes.FieldsSeq(value) {
		if string(field) == feature {
			return true
		}
	}
	return false
}

// parseLimits decodes a value of keyLimits, and ignores any further fields. No member can lower the base limits: they apply if the value
// is absent or malformed, and in place of a smaller number.
func parseLimits(value []byte) wire.Limits {
	fields := strings.SplitN(string(value), " ", 3)
	if len(fields) < 2 {
		return wire.BaseLimits()
	}
	entries, errEntries := strconv.ParseUint(fields[0], 10, 64)
	bytes, errBytes := strconv.ParseUint(fields[1], 10, 64)
	if errEntries != nil || errBytes != nil {
		return wire.BaseLimits()
	}
	return wire.Limits{
		Entries: int(min(max(entries, wire.MaxEntries), wire.MaxLargeEntries)),
		Bytes:   int(min(max(bytes, wire.MaxBytes), wire.MaxLargeBytes)),
	}
}

// limitsOf returns the limits that a member advertises.
func (h *Holder) limitsOf(member gossipstate.ID) wire.Limits {
	return parseLimits(h.Described(member, keyLimits))
}

// networkLimits caches the smallest limits among the members that are neither dead nor have left.
type networkLimits struct {
	// The state of the members topic for which the other fields hold. A member without keys causes no event, so both are needed.
	seq     uint64
	members int

	smallest wire.Limits
	limiting []gossipstate.ID // the members whose limits are below this node's, sorted
}

// refresh brings n up to date. own are this node's limits.
func (n *networkLimits) refresh(h *Holder, own wire.Limits) {
	tt := h.topics[wire.Members]
	if n.seq == h.membership && n.members == tt.items.Len() {
		return
	}
	*n = networkLimits{seq: h.membership, members: tt.items.Len(), smallest: own}
	if own == wire.BaseLimits() {
		return
	}
	for _, item := range tt.State.Items() {
		if h.access.list.ReadOnly(item.Owner) || IsGone(h.Live.Status(item.Owner)) {
			continue
		}
		if l := h.limitsOf(item.Owner); item.Owner != h.Self && (l.Entries < own.Entries || l.Bytes < own.Bytes) {
			n.smallest = wire.Limits{Entries: min(n.smallest.Entries, l.Entries), Bytes: min(n.smallest.Bytes, l.Bytes)}
			n.limiting = append(n.limiting, item.Owner)
		}
	}
}

// Quota returns the size up to which this node's state on a topic may grow.
func (h *Holder) Quota(tt *Topic) wire.Limits {
	if tt.Name == wire.Members || len(tt.salvaged) > wire.MaxEntries || SizeOf(tt.salvaged) > wire.MaxBytes {
		return tt.Domain.Limits() // salvaged entries were accepted once, and must not be lost because a member has joined since
	}
	if h.cfg.Quota != (wire.Limits{}) {
		return h.cfg.Quota
	}
	h.limits.refresh(h, h.acceptedLimits())
	return h.limits.smallest
}

// ExceedsPeer reports whether a member would reject the state under d as too large, which would end its sync.
func (h *Holder) ExceedsPeer(d *gossipstate.Digest, member gossipstate.ID) bool {
	if wire.BaseLimits().Allow(d) {
		return false
	}
	return member != d.Owner && h.IsMember(member) && !h.limitsOf(member).Allow(d)
}

// checkStoredOwn returns an error if this node's stored state on tt exceeds its limits. The state would otherwise be discarded as damaged.
func (tt *Topic) checkStoredOwn(signed wire.SignedDigest) error {
	d, err := wire.UnmarshalDigest(signed.Digest)
	if l := tt.Domain.Limits(); err == nil && !l.Allow(&d) {
		return fmt.Errorf("%w: this node owns %d entries and %d bytes, but its configuration allows %d and %d: "+
			"start it with the profile or the authorities that it had before", wire.ErrTooLarge, d.Entries, d.Bytes, l.Entries, l.Bytes)
	}
	return nil
}

// acceptedLimits returns the largest state that this node accepts of one owner on a topic other than members.
func (h *Holder) acceptedLimits() wire.Limits { return wire.Domain{Large: h.cfg.Large}.Limits() }

// LimitingMembers returns the members whose limits are below this node's, sorted.
func (h *Holder) LimitingMembers() []wire.ID {
	h.limits.refresh(h, h.acceptedLimits())
	return h.limits.limiting
}
