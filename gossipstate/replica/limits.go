// This file holds the limits on one owner's state: those that this node accepts and advertises, and the smallest ones among the members,
// which are this node's quota.

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keyLimits is the key on members under which a node advertises the largest state that it accepts of one owner on one topic: entries
// and bytes, in decimal, separated by a space. The names of features may follow.
const keyLimits = "node.limits"

// maxLimits is the longest value of keyLimits, in bytes.
const maxLimits = 64

// domain returns the signature domain and the limits of a topic. A follower cannot advertise its limits, so it accepts the large ones.
func (r *Replica) domain(topic string) wire.Domain {
	return wire.Domain{Network: r.cfg.Network, Topic: topic, Large: r.cfg.LargeState || r.gate != nil || r.follows}
}

// limits returns the largest state that this node accepts of one owner on a topic other than members.
func (r *Replica) limits() wire.Limits { return r.domain("").Limits() }

// featureSettles follows the limits of a node that keeps data until its replacement is settled: see package lifetime.
const featureSettles = "settles"

// encodeLimits returns the value of keyLimits, or nil for the base limits without features.
func encodeLimits(l wire.Limits, settles bool) []byte {
	switch {
	case settles:
		return fmt.Appendf(nil, "%d %d %s", l.Entries, l.Bytes, featureSettles)
	case l == wire.BaseLimits():
		return nil
	}
	return fmt.Appendf(nil, "%d %d", l.Entries, l.Bytes)
}

// hasFeature reports whether a value of keyLimits names a feature. An older release replaces the value when it starts.
func hasFeature(value []byte, feature string) bool {
	return slices.Contains(strings.Fields(string(value)), feature)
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
func (v ownerView) limitsOf(member gossipstate.ID) wire.Limits {
	return parseLimits(v.described(member, keyLimits))
}

// networkLimits caches the smallest limits among the members that are neither dead nor have left.
type networkLimits struct {
	// The state of the members topic for which the other fields hold. A member without keys causes no event, so both are needed.
	seq     uint64
	members int
	stale   bool // the status of a member has changed since

	smallest wire.Limits
	limiting []gossipstate.ID // the members whose limits are below this node's, sorted
}

// refresh brings n up to date. own are this node's limits.
func (n *networkLimits) refresh(v ownerView, own wire.Limits) {
	tt := v.topics[wire.Members]
	if !n.stale && n.seq == tt.seq && n.members == tt.items.Len() {
		return
	}
	*n = networkLimits{seq: tt.seq, members: tt.items.Len(), smallest: own}
	if own == wire.BaseLimits() {
		return
	}
	for _, item := range tt.state.Items() {
		if v.access.ReadOnly(item.Owner) || isGone(v.live.Status(item.Owner)) {
			continue
		}
		if l := v.limitsOf(item.Owner); item.Owner != v.self && (l.Entries < own.Entries || l.Bytes < own.Bytes) {
			n.smallest = wire.Limits{Entries: min(n.smallest.Entries, l.Entries), Bytes: min(n.smallest.Bytes, l.Bytes)}
			n.limiting = append(n.limiting, item.Owner)
		}
	}
}

// quota returns the size up to which this node's state on a topic may grow.
func (t *loop) quota(tt *topicState) wire.Limits {
	if tt.name == wire.Members || len(tt.salvaged) > wire.MaxEntries || sizeOf(tt.salvaged) > wire.MaxBytes {
		return tt.domain.Limits() // salvaged entries were accepted once, and must not be lost because a member has joined since
	}
	t.limits.refresh(t.owners(), t.r.limits())
	return t.limits.smallest
}

// limitingMembers returns the members whose limits are below this node's.
func (t *loop) limitingMembers() (members []LimitingMember) {
	t.limits.refresh(t.owners(), t.r.limits())
	for _, owner := range t.limits.limiting {
		members = append(members, LimitingMember{ID: PeerOf(owner), Name: t.members().nameOf(owner)})
	}
	return members
}

// exceedsPeer reports whether p is a member that would reject the state under d as too large, which would end its sync.
func (t *loop) exceedsPeer(d *gossipstate.Digest, p peer.ID) bool {
	if wire.BaseLimits().Allow(d) {
		return false
	}
	member, _ := linkID(p)
	return member != d.Owner && t.owners().isMember(member) && !t.owners().limitsOf(member).Allow(d)
}

// LimitingMember is a member that accepts less state of one owner than this node does. It runs an older release, or it is in an open
// network without Config.LargeState.
type LimitingMember struct {
	ID   peer.ID
	Name string
}

// LimitedError is returned for a write that is within this node's limits, but beyond those of other members.
type LimitedError struct {
	Quota   *gossipstate.QuotaError
	Members []LimitingMember // at least one, sorted by owner
}

// maxLimitingNamed is how many members the text of a LimitedError names.
const maxLimitingNamed = 16

func (e *LimitedError) Error() string {
	var names []string
	for _, m := range e.Members[:min(len(e.Members), maxLimitingNamed)] {
		if m.Name == "" {
			names = append(names, m.ID.String())
		} else {
			names = append(names, strconv.Quote(m.Name))
		}
	}
	if more := len(e.Members) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("%v until these members are upgraded: %s", e.Quota, strings.Join(names, ", "))
}

// Unwrap returns e.Quota.
func (e *LimitedError) Unwrap() error { return e.Quota }

// explainQuota turns a *gossipstate.QuotaError into a *LimitedError if other members are its cause. It returns any other err as it is.
func (r *Replica) explainQuota(ctx context.Context, err error) error {
	over, isQuota := errors.AsType[*gossipstate.QuotaError](err)
	if !isQuota || over.What == "entries" && over.Size > r.limits().Entries || over.Size > r.limits().Bytes {
		return err
	}
	var members []LimitingMember
	if r.do(ctx, func(t *loop) { members = t.limitingMembers() }) != nil || len(members) == 0 {
		return err
	}
	return &LimitedError{Quota: over, Members: members}
}

// checkStoredOwn returns an error if this node's stored state on tt exceeds its limits. The state would otherwise be discarded as damaged.
func (tt *topicState) checkStoredOwn(signed wire.SignedDigest) error {
	d, err := wire.UnmarshalDigest(signed.Digest)
	if l := tt.domain.Limits(); err == nil && !l.Allow(&d) {
		return fmt.Errorf("%w: this node owns %d entries and %d bytes, but its configuration allows %d and %d: "+
			"start it with the profile or the authorities that it had before", wire.ErrTooLarge, d.Entries, d.Bytes, l.Entries, l.Bytes)
	}
	return nil
}

// OlderMembers returns the members, of any status, that run a release before 0.4 or have Config.TimeLimits in effect.
// Errors: ErrStopped and that of ctx.
func (r *Replica) OlderMembers(ctx context.Context) (older []peer.ID, err error) {
	err = r.do(ctx, func(t *loop) {
		for _, m := range t.members().state.Items() {
			if !t.owners().lifetimePeer(m.Owner).Settles {
				older = append(older, PeerOf(m.Owner))
			}
		}
	})
	return older, err
}
