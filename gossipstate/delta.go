package gossipstate

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// updateOverhead is an upper bound on the size of an Update without its entries and lineage: digest, signature and field tags.
const updateOverhead = 512 // bytes

// overhead is what an Update of c takes beside its entries, in bytes.
func (c *copyOf) overhead() int { return updateOverhead + len(c.digest.Lineage) }

// Updates returns the updates that bring a replica from want's version to the local one. They form a delta if possible, and otherwise a
// snapshot. A snapshot is needed if the replica has nothing of the owner, a version below the floor, a version above the local one, or
// the same version in another generation. (The last means that the owner restarted without its store, since a normal restart raises the
// version.)
//
// Each update encodes to at most maxBytes and has at most wire.MaxEntries entries, and all but the last have More set. Entries that want
// has already staged are omitted. The result is nil if the owner is unknown or want is up to date.
func (s *State) Updates(want wire.Want, maxBytes int) []Update {
	build, _ := s.SelectUpdates(want, maxBytes)
	return build()
}

// SelectUpdates is Updates in two steps. It only finds the entries, and returns the sum of their sizes. build sorts and copies them,
// which takes far longer. It may be called once, from any goroutine, and later changes of s do not affect it.
func (s *State) SelectUpdates(want wire.Want, maxBytes int) (build func() []Update, bytes int) {
	selected := s.Select(want)
	return func() []Update { return slices.Collect(selected.Parts(maxBytes)) }, selected.Bytes
}

// Selection holds the entries that answer a want. Later changes of the State do not affect it.
type Selection struct {
	Entries, Bytes int // their number, and the sum of their sizes

	head     *Update // nil if there is nothing to send
	overhead int
	found    []ranked
}

// Select finds the entries of Updates, without sorting or copying them.
func (s *State) Select(want wire.Want) Selection {
	c := s.owners[want.Owner]
	if c == nil || want.Generation == c.digest.Generation && want.Version == c.digest.Version {
		return Selection{}
	}
	from := want.Version
	forked := from == c.digest.Version && want.Generation != c.digest.Generation
	if from < c.digest.Floor || from > c.digest.Version || forked {
		from = 0
	}
	at := want.Staged
	if at != nil && !goesOn(at, from, &c.digest) {
		at = nil
	}
	found, bytes := c.after(from, at)
	head := &Update{Signed: c.signed, Digest: c.digest, Previous: from}
	return Selection{Entries: len(found), Bytes: bytes, head: head, overhead: c.overhead(), found: found}
}

// Parts yields what Updates returns, and copies the entries of one part at a time. Any one goroutine may use it.
func (sel Selection) Parts(maxBytes int) iter.Seq[Update] {
	return func(yield func(Update) bool) {
		if sel.head == nil {
			return
		}
		sortRanked(sel.found)
		part, start, size := *sel.head, 0, sel.overhead
		for i, r := range sel.found {
			n := wire.EncodedSize(r.entry)
			if size+n > maxBytes && i > start || i-start == wire.MaxEntries {
				if part.Entries, part.More = copyEntries(sel.found[start:i]), true; !yield(part) {
					return
				}
				start, size = i, sel.overhead
			}
			size += n
		}
		part.Entries, part.More = copyEntries(sel.found[start:]), false
		yield(part)
	}
}

// since returns every entry with a version above from, in (version, key) order.
func (c *copyOf) since(from Version) []Entry {
	found, _ := c.after(from, nil)
	sortRanked(found)
	return copyEntries(found)
}

// ranked refers to an entry of a sealed tree, which never changes. It is small enough to sort quickly.
type ranked struct {
	version Version
	entry   *Entry
}

// after returns the entries with a version above from and behind the cursor at, which may be nil, and the sum of their sizes.
func (c *copyOf) after(from Version, at *wire.Cursor) (found []ranked, bytes int) {
	if from == 0 && at == nil {
		found = make([]ranked, 0, c.tree.entries)
	}
	c.tree.since(from, func(e *Entry) {
		if at == nil || behind(at, e) {
			found, bytes = append(found, ranked{e.Version, e}), bytes+e.Size()
		}
	})
	return found, bytes
}

// sortRanked establishes (version, key) order.
func sortRanked(found []ranked) {
	slices.SortFunc(found, func(a, b ranked) int {
		if a.version != b.version {
			return cmp.Compare(a.version, b.version)
		}
		return strings.Compare(a.entry.Key, b.entry.Key)
	})
}

func copyEntries(found []ranked) []Entry {
	entries := slices.Grow([]Entry(nil), len(found))
	for _, r := range found {
		entries = append(entries, *r.entry)
	}
	return entries
}

// reach is how many bytes of earlier changes a rumor repeats, so that the next rumor usually repairs a lost or reordered one. Guess: a
// gossipsub frame costs as much anyway.
const reach = 1 << 10

// maxOwnRumor leaves room for what pubsub adds to a rumor, at most 220 bytes, so that its RPC fits into 56 KiB.
// rust-libp2p's read buffer of 64 KiB must also hold up to 8 KiB of the next RPC.
const maxOwnRumor = 56<<10 - 256

// Rumor returns the update to publish for owner's changes after version published. It contains those entries, and as
// many earlier versions as fit in 1 KiB. If they do not fit into an RPC of 56 KiB, the update is an announcement
// without entries, which is a Gap for every replica that lacks them. ok is false if the owner is unknown.
func (s *State) Rumor(owner ID, published Version) (u Update, ok bool) {
	c := s.owners[owner]
	if c == nil {
		return Update{}, false
	}
	u = Update{Signed: c.signed, Digest: c.digest}
	from, entries := c.recent(min(published, c.digest.Version))
	start, size := len(entries), c.overhead()
	for start > 0 {
		group := versionGroup(entries[:start])
		for i := group; i < start; i++ {
			size += wire.EncodedSize(&entries[i])
		}
		if isNew := entries[group].Version > published; isNew && size > maxOwnRumor {
			u.Previous = c.digest.Version
			return u, true
		} else if !isNew && size > c.overhead()+reach {
			break
		}
		start = group
	}
	if u.Previous = from; start > 0 {
		u.Previous = entries[start-1].Version
	}
	u.Entries = entries[start:]
	return u, true
}

// recent returns every entry above from, in (version, key) order. from is 0, or so far below published that the entries
// between the two exceed reach. It searches backwards in growing steps, so its cost depends on the result, not on the
// size of the copy.
func (c *copyOf) recent(published Version) (from Version, entries []Entry) {
	for back, near := Version(16), published; ; back, near = back*4, from {
		from = 0
		if back < published && back < 1<<60 {
			from = published - back
		}
		if c.beyondReach(from, published) { // a large commit, which is found by bisection and left out
			for near-from > 1 {
				if middle := from + (near-from)/2; c.beyondReach(middle, published) {
					from = middle
				} else {
					near = middle
				}
			}
			return near, c.since(near)
		}
		entries = c.since(from)
		size := 0
		for i := range entries {
			if entries[i].Version <= published {
				size += wire.EncodedSize(&entries[i])
			}
		}
		if from == 0 || size > reach {
			return from, entries
		}
	}
}

// beyondReach reports whether the entries with from < version <= to are so many that they exceed reach whatever their size.
func (c *copyOf) beyondReach(from, to Version) bool {
	const most = reach / 4 // an encoded entry takes more than 4 bytes
	return c.tree.entries > most && c.tree.top.countBetween(from, to, most) == most
}

// versionGroup returns the index of the first entry that has the same version as the last one.
func versionGroup(entries []Entry) int {
	i := len(entries) - 1
	for i > 0 && entries[i-1].Version == entries[i].Version {
		i--
	}
	return i
}
