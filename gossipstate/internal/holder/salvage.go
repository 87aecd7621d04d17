// This file salvages this node's own state from a damaged store. One damaged record invalidates the signature over a whole copy.
// A peer that holds the copy gives it back, even after the first publication. Until then the intact entries wait. They are signed
// again before the first write, or when no peer turns out to have the copy.

package holder

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// salvageSyncs is for how many anti-entropy intervals after the first full sync a peer may still be expected to give a damaged copy
// back. Guess.
const salvageSyncs = 6

// salvage returns the usable entries of a damaged copy of this node's own; nil if there are none, or if the copy was signed for another
// network.
func salvage(domain wire.Domain, c *store.Copy) []wire.Entry {
	if len(c.Signed.Digest) > 0 {
		d, err := wire.UnmarshalDigest(c.Signed.Digest)
		if err != nil || wire.VerifyDigest(domain, &d, c.Signed) != nil {
			return nil
		}
	}
	partialList := domain.Topic == wire.Members && !listIntact(c)
	usable := slices.DeleteFunc(c.Entries, func(e wire.Entry) bool {
		return !e.Tombstone && (strings.HasPrefix(e.Key, gossipstate.WorkPrefix) || // a job that lost its end would run again
			partialList && strings.HasPrefix(e.Key, gossipstate.AccessPrefix)) // grants that lost a rule would allow too much
	})
	if len(usable) == 0 {
		return nil
	}
	return usable
}

// accessLogPrefix starts the segments of the access log, which grant nothing.
const accessLogPrefix = gossipstate.AccessPrefix + "log/"

// listIntact reports whether none of the damaged records of a copy on members can belong to the access list. The damage may be in a
// record's key, so only known keys count as harmless.
func listIntact(c *store.Copy) bool {
	harmless := []string{
		"", KeyName, KeyAgent, KeyTags, KeyAddrs, KeyIP, KeyAccepts, KeyCoord, KeyRoundTrips, limits.Key, memory.KeyFull, KeyHolds,
		liveness.SuspectsKey, keeper.NeededKey, keeper.ReleasedKey,
	}
	return len(c.Damaged) > 0 && !slices.ContainsFunc(c.Damaged, func(d *store.RecordError) bool {
		return !slices.Contains(harmless, d.Key) && !strings.HasPrefix(d.Key, accessLogPrefix)
	})
}

// SignSalvaged signs the salvaged entries of a topic again, with their old clocks. If a peer has given back a copy, which may be
// older, it signs only the entries that are newer; it must therefore run before any other commit on top of that copy. All entries
// get one version, so their tombstones are later dropped together.
func (h *Holder) SignSalvaged(tt *Topic, now time.Time) error {
	if tt.salvaged == nil {
		return nil
	}
	given, _, held := tt.State.Digest(h.Self)
	forgotten := h.Life.ForgottenUpTo(tt.Name, &given)
	var mutations []gossipstate.Mutation
	for i := range tt.salvaged {
		e := &tt.salvaged[i]
		if e.Version <= given.Version {
			continue
		}
		if e.Version <= forgotten && gossipstate.Shared(tt.Name, e.Key) { // as in renew: peers wrote without knowing this node's clocks
			if !e.Tombstone {
				h.Me.Withdrew++
			}
			continue
		}
		mutations = append(mutations, gossipstate.Mutation{
			Key: e.Key, Value: e.Value, Delete: e.Tombstone, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires,
			Clock: e.Clock, Ext: e.Ext,
		})
	}
	if held && len(mutations) == 0 {
		tt.salvaged = nil
		return nil
	}
	_, err := h.Commit(tt, mutations, now)
	if errors.As(err, new(*gossipstate.QuotaError)) { // the older copy still holds keys that were deleted since
		h.driver.Log(Warn, "the salvaged entries do not fit the quota together with the copy that a peer gave back", "topic", tt.Name, "error", err)
		tt.salvaged = nil
		return nil
	}
	if err != nil {
		return err
	}
	tt.salvaged = nil
	return nil
}

// signUnclaimed signs the salvaged entries whose copy no peer has given back in the first syncs.
func (h *Holder) signUnclaimed(now time.Time) {
	if !h.Me.Published || h.Syncs.CaughtUp().IsZero() || h.Disk.Fault() != nil || now.Sub(h.Syncs.CaughtUp()) < salvageSyncs*h.cfg.AntiEntropy {
		return
	}
	for _, name := range h.names {
		_ = h.SignSalvaged(h.topics[name], now) // Storage reports a failed write, and this is retried
	}
}

// intactTopics returns the topics without salvaged entries.
func (h *Holder) intactTopics() (names []string) {
	for _, tt := range h.all {
		if tt.salvaged == nil {
			names = append(names, tt.Name)
		}
	}
	slices.Sort(names)
	return names
}
