// This file keeps the latest signed messages of each owner.

package news

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All are guesses.
const (
	keepFor      = 10 * time.Second // an announcement is requested much sooner
	keptPerOwner = 3                // a peer that is further behind gets one update instead
	keptBytes    = 1 << 20          // for all owners together
)

type message struct {
	signed         *wire.PushMessage
	after, version wire.Version // it applies to a copy with the version after, or a later one
	entries        int
	at             time.Time
}

type messages struct {
	byOwner map[wire.ID][]message // by ascending version; never empty
	bytes   int
}

func (ms *messages) add(signed *wire.PushMessage, u *wire.Update, now time.Time) {
	owner := u.Digest.Owner
	m := message{signed: signed, after: u.Previous, version: u.Digest.Version, entries: len(u.Entries), at: now}
	kept := ms.byOwner[owner]
	switch {
	case len(kept) > 0 && kept[len(kept)-1].version >= m.version: // the owner has lost its state
		ms.drop(owner, len(kept))
	case len(kept) == keptPerOwner:
		ms.drop(owner, 1)
	}
	if ms.bytes+len(signed.Data) <= keptBytes {
		ms.byOwner[owner], ms.bytes = append(ms.byOwner[owner], m), ms.bytes+len(signed.Data)
	}
}

// drop removes the n oldest messages of owner.
func (ms *messages) drop(owner wire.ID, n int) {
	for _, m := range ms.byOwner[owner][:n] {
		ms.bytes -= len(m.signed.Data)
	}
	if ms.byOwner[owner] = slices.Delete(ms.byOwner[owner], 0, n); len(ms.byOwner[owner]) == 0 {
		delete(ms.byOwner, owner)
	}
}

func (ms *messages) expire(now time.Time) {
	for owner, kept := range ms.byOwner {
		if now.Sub(kept[len(kept)-1].at) > keepFor {
			ms.drop(owner, len(kept))
		}
	}
}

// covering returns the fewest messages that lead from the version after to version, and their size. It returns none if they are not
// all kept, or would not fit into one frame.
func (ms *messages) covering(owner wire.ID, after, version wire.Version) (chain []*wire.PushMessage, bytes, entries int) {
	for _, m := range slices.Backward(ms.byOwner[owner]) {
		if version <= after {
			break
		}
		if m.version == version {
			chain, bytes, entries, version = append(chain, m.signed), bytes+len(m.signed.Data), entries+m.entries, m.after
		}
	}
	if version > after || bytes > wire.MaxRumor || entries > wire.MaxEntries {
		return nil, 0, 0
	}
	slices.Reverse(chain)
	return chain, bytes, entries
}
