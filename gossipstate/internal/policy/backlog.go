// This file keeps this node's pushed changes in a form from which rumors can still be made.

package policy

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// maxBacklog bounds a Backlog, in encoded bytes. That is enough for BacklogFor at 320 KiB/s, the rate of LargeRumor.
	maxBacklog = 1 << 20
	// digestSize is more than an encoded update takes beside its entries and its lineage.
	digestSize = 512
)

// Backlog holds the updates that this node has pushed, until they need no rumor any more. The state alone cannot split them into
// several rumors, because it has no signed digest of an earlier version. The zero value is empty.
type Backlog struct {
	updates []wire.Update // oldest first
	size    int
}

// Add appends an update that was pushed, and drops the oldest ones beyond the bound.
func (b *Backlog) Add(u wire.Update) {
	if u.Previous == u.Digest.Version { // an announcement
		return
	}
	if len(b.updates) > 0 && b.updates[0].Digest.Generation != u.Digest.Generation {
		*b = Backlog{}
	}
	b.updates, b.size = append(b.updates, u), b.size+encodedSize(&u)
	for b.size > maxBacklog {
		b.dropOldest()
	}
}

// Drop removes the updates up to the version published.
func (b *Backlog) Drop(published wire.Version) {
	for len(b.updates) > 0 && b.updates[0].Digest.Version <= published {
		b.dropOldest()
	}
}

func (b *Backlog) dropOldest() {
	b.size -= encodedSize(&b.updates[0])
	b.updates = slices.Delete(b.updates, 0, 1)
}

// Oldest returns as many of the oldest updates as fit into one rumor, merged. ok is false if there are none of that generation.
func (b *Backlog) Oldest(generation wire.Generation) (rumor wire.Update, ok bool) {
	if len(b.updates) == 0 || b.updates[0].Digest.Generation != generation {
		return rumor, false
	}
	rumor = b.updates[0]
	rumor.Entries = slices.Clone(rumor.Entries)
	size := encodedSize(&rumor)
	for _, u := range b.updates[1:] {
		if u.Previous != rumor.Digest.Version || u.Digest.Floor != rumor.Digest.Floor {
			break // it is not a plain continuation
		}
		if size += encodedSize(&u); size > wire.MaxRumor || len(rumor.Entries)+len(u.Entries) > wire.MaxEntries {
			break
		}
		rumor.Signed, rumor.Digest, rumor.Entries = u.Signed, u.Digest, append(rumor.Entries, u.Entries...)
	}
	newest := map[string]wire.Version{}
	for _, e := range rumor.Entries {
		newest[e.Key] = e.Version
	}
	rumor.Entries = slices.DeleteFunc(rumor.Entries, func(e wire.Entry) bool { return e.Version < newest[e.Key] })
	return rumor, true
}

// encodedSize returns an upper bound for the size of u on the wire.
func encodedSize(u *wire.Update) int {
	size := digestSize + len(u.Digest.Lineage)
	for i := range u.Entries {
		size += wire.EncodedSize(&u.Entries[i])
	}
	return size
}
