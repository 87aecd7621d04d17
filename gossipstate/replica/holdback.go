// This file delays the withdrawal of values that another owner's batch has replaced or deleted.
//
// A batch and the withdrawals that it causes belong to different owners, so they travel and are stored separately. A node that had the
// withdrawals first would show those keys as deleted, without the rest of the batch.

package replica

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// batchSpread is the time that a running node is given to receive and store a batch. Guess: a full quota takes 54 s at 10 Mbit/s.
const batchSpread = time.Minute

// holdback holds the delayed withdrawals of one topic, at most one for each entry of this node. It is not stored: a restart finds the
// beaten entries again.
type holdback struct {
	least, most time.Duration // bounds of the delay
	held        map[string]heldEntry
	nextCheck   time.Time
}

type heldEntry struct {
	version gossipstate.Version // of this node's entry
	writer  gossipstate.ID      // of the batch
	since   time.Time
}

// newHoldback keeps the shortest delay well below the time after which the writer of a batch can be forgotten, which would uncover the
// old values.
func newHoldback(cfg *Config) holdback {
	return holdback{least: min(batchSpread, cfg.Liveness.ForgetAfter/4), most: cfg.TombstoneTTL}
}

// filter takes the keys of beaten entries of self. It holds back those that a batch has beaten, and returns the others.
func (h *holdback) filter(state *gossipstate.State, self gossipstate.ID, beaten []string, now time.Time) []string {
	type change struct {
		owner   gossipstate.ID
		version gossipstate.Version
	}
	isBatch := map[change]bool{}
	return slices.DeleteFunc(beaten, func(key string) bool {
		version, winner := state.GetOwned(self, key).Entry.Version, state.Get(key)
		if h.held[key].version == version {
			return true
		}
		c := change{winner.Owner, winner.Entry.Version}
		if _, known := isBatch[c]; !known {
			isBatch[c] = state.InBatch(winner)
		}
		if isBatch[c] {
			if h.held == nil {
				h.held = map[string]heldEntry{}
			}
			h.held[key] = heldEntry{version, winner.Owner, now}
		}
		return isBatch[c]
	})
}

// due returns the keys whose delay has ended. In a trusted network, the delay is extended while a holder of the topic is away, unless
// space is short, or the writer is gone and so may be forgotten.
func (h *holdback) due(v ownerView, topic string, shortOfSpace bool, now time.Time) (keys []string) {
	extend := v.trusted && !shortOfSpace && slices.ContainsFunc(v.live.Members(now), func(m liveness.Member) bool {
		return v.holding(m.Owner, topic) != lacks && (m.Status != liveness.Alive || now.Sub(m.Since) < h.least)
	})
	gone := map[gossipstate.ID]bool{}
	for key, e := range h.held {
		if _, known := gone[e.writer]; !known {
			gone[e.writer] = v.goneFrom(e.writer, topic)
		}
		if age := now.Sub(e.since); age >= h.most || age >= h.least && (!extend || gone[e.writer]) {
			keys = append(keys, key)
		}
	}
	return keys
}

// release commits the withdrawals that are due. If that fails, a later call tries again.
func (h *holdback) release(t *loop, tt *topicState, now time.Time) {
	if len(h.held) == 0 || now.Before(h.nextCheck) || !t.me.Writable() || tt.phase == topicLeft {
		return
	}
	h.nextCheck = now.Add(h.least / 4)
	shortOfSpace := t.owners().footprint() > t.memory.limit/2 || t.quotas.usage(tt, t.quota(tt)).NearlyFull()
	keys := h.due(t.owners(), tt.name, shortOfSpace, now)
	if beaten := tt.state.Beaten(tt.self, keys); len(beaten) > 0 {
		if _, err := t.commit(tt, withdrawalsOf(beaten), now); err != nil {
			t.r.log.Warn("cannot withdraw values that other nodes have overwritten", "topic", tt.name, "error", err)
			return
		}
	}
	for _, key := range keys {
		delete(h.held, key)
	}
	if len(h.held) == 0 {
		h.held = nil // maps never shrink
	}
}
