package gossipstate

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Config sets the limits of a State. The zero value is not valid; use DefaultConfig. Each owner may have what Domain.Limits
// allows. The caller is responsible for limiting the total, and can use Growth to learn the cost of an update before calling Apply.
type Config struct {
	Domain    wire.Domain // network and topic
	MaxOwners int         // maximum number of owners. Default 16,384, which makes a digest list of 1.4 MiB
	// MaxState is the largest Footprint of one owner that the caller will accept, or 0 for no such bound. It lowers the memory that
	// incomplete updates may take in a domain with large limits.
	MaxState int
}

// DefaultConfig returns the Config for a topic with the default limit.
func DefaultConfig(domain wire.Domain) Config {
	return Config{Domain: domain, MaxOwners: wire.MaxOwners}
}

// State is this replica's copy of one topic. Create one with New. It is not safe for concurrent use.
type State struct {
	cfg         Config
	owners      map[ID]*copyOf
	entries     int // of all owners, tombstones included
	bytes       int // sum of their Entry.Size
	strandBytes int // in Digest.BeatStrands of all owners
	merged      merged
	order       ordered
	stages      stages
	hasher      *wire.Hasher
}

// copyOf is what a replica holds of one owner: exactly the owner's state at digest. It is never changed, only replaced; Shrink moves
// its entries.
type copyOf struct {
	owner  *ID // the leaves point to it; all copies of one owner share the pointer
	signed SignedDigest
	digest Digest
	tree   tree
	needed int // in an owner's own copy: its tombstones that hid an entry when they were last counted; see collector
}

// successor returns an empty copy that is to replace c. If c is nil, it is owner's first copy.
func (c *copyOf) successor(owner ID) *copyOf {
	if c == nil {
		return &copyOf{owner: &owner}
	}
	return &copyOf{owner: c.owner}
}

// New returns an empty State.
func New(cfg Config) *State {
	return &State{cfg: cfg, owners: map[ID]*copyOf{}, merged: newMerged(), stages: newStages(&cfg), hasher: new(wire.Hasher)}
}

// Outcome is the result of applying a valid update.
type Outcome uint8

const (
	// Stale means that the update contains nothing new. The state is unchanged.
	Stale Outcome = iota
	// Gap means that the update starts above the local version. The state is unchanged, and the caller should pull the missing entries.
	Gap
	// Staged means that the update is one of several parts. It is buffered and not yet visible.
	Staged
	// Applied means that the owner's copy is now at the update's digest.
	Applied
)

func (o Outcome) String() string {
	return [...]string{"stale", "gap", "staged", "applied"}[o]
}

// Result describes a change of the state.
type Result struct {
	Outcome Outcome
	Old     Digest   // the owner's previous digest; zero if the owner was unknown
	Changed []*Entry // the owner's new or changed entries; must not be modified
	Removed []string // the owner's keys that were removed without a tombstone
	Reset   bool     // a snapshot replaced the owner's whole copy
	Events  []Event  // the changes visible to readers, in order

	// ReplacedCopies are the owner's adopted copies that entries of Changed have replaced. They must not be modified.
	ReplacedCopies []*Entry

	// Equivocation is set if the update and the local copy together prove that the owner signed two histories. It may be set with any
	// outcome, and also when an error is returned.
	Equivocation *Equivocation
}

// Apply applies a verified update. Whatever the outcome, the owner's copy matches exactly one signed digest afterwards. from is the peer
// that sent the update, or the zero ID for this node; the parts of one update may come from several peers.
//
// Possible errors are ErrRootMismatch (ErrMixedParts if the parts came from several peers), ErrDiverged, ErrLimit, and wire.ErrTooLarge
// for an update that was verified under larger limits. After an error the state is unchanged.
func (s *State) Apply(v *wire.Verified, from ID, now time.Time) (Result, error) {
	u := v.Update()
	held := s.owners[u.Digest.Owner]
	r, err := s.apply(held, v, from, now)
	r.Equivocation = contradiction(held, u)
	return r, err
}

func (s *State) apply(held *copyOf, v *wire.Verified, from ID, now time.Time) (Result, error) {
	u := v.Update()
	if held != nil && u.Digest.Compare(&held.digest) <= 0 {
		return Result{Outcome: Stale, Old: held.digest}, nil
	}
	if !s.cfg.Domain.Limits().Allow(&u.Digest) {
		return Result{}, fmt.Errorf("%w: %s has %d entries and %d bytes", wire.ErrTooLarge, u.Digest.Owner, u.Digest.Entries, u.Digest.Bytes)
	}
	if held != nil && s.wouldUndo(held, &u.Digest) {
		return Result{}, fmt.Errorf("%w: %s at generation %d", ErrDiverged, u.Digest.Owner, u.Digest.Generation)
	}
	if !follows(held, u) {
		return Result{Outcome: Gap, Old: held.digestOrZero()}, nil
	}
	if held == nil && len(s.owners) >= s.cfg.MaxOwners {
		return Result{}, fmt.Errorf("%w: %d owners", ErrLimit, len(s.owners))
	}
	if continued, _ := s.stages.of(v, from); !u.More && continued == nil {
		return s.commit(held, u, u.Entries, v.Hashes())
	}
	whole, complete := s.stages.add(v, from, now)
	if !complete {
		return Result{Outcome: Staged, Old: held.digestOrZero()}, nil
	}
	r, err := s.commit(held, u, whole.entries, whole.hashes)
	if !errors.Is(err, ErrRootMismatch) {
		return r, err
	}
	if r, alone := s.commit(held, u, u.Entries, v.Hashes()); alone == nil {
		return r, nil // u is complete by itself, and the staged parts did not belong to it
	}
	return Result{}, s.stages.mismatched(u.Digest.Owner, whole, err, now)
}

// follows reports whether u can be applied on top of held. A snapshot always can.
func follows(held *copyOf, u *Update) bool {
	if u.Previous == 0 {
		return true
	}
	return held != nil && u.Previous <= held.digest.Version && u.Digest.Floor <= held.digest.Version
}

// commit applies the entries to the held copy, or replaces the copy for a snapshot. It keeps the result only if its
// root matches the signed one.
func (s *State) commit(held *copyOf, u *Update, entries []Entry, hashes []wire.EntryHash) (Result, error) {
	next := held.successor(u.Digest.Owner)
	next.signed, next.digest = u.Signed, u.Digest
	reset := u.Previous == 0
	if held != nil && !reset {
		next.tree = held.tree
	}
	var swaps []swap
	next.tree, swaps = next.tree.putAll(next.owner, entries, hashes)
	var removed []string
	if u.Digest.Floor > 0 && (reset || u.Digest.Floor > held.digest.Floor) {
		next.tree, removed = dropTombstones(next.tree, u.Digest.Floor, swaps)
	}
	if root := next.tree.seal(s.hasher); root != u.Digest.Root ||
		next.tree.entries != int(u.Digest.Entries) || next.tree.bytes != int(u.Digest.Bytes) {
		return Result{}, fmt.Errorf("%w: %s at generation %d version %d", ErrRootMismatch, u.Digest.Owner, u.Digest.Generation, u.Digest.Version)
	}
	if reset {
		removed = held.displace(swaps, hashes)
	}
	if s.forksFrom(held, next, swaps, removed) {
		return Result{}, fmt.Errorf("%w: %s has signed version %d twice", ErrDiverged, u.Digest.Owner, held.digest.Version)
	}
	r := Result{Outcome: Applied, Old: held.digestOrZero(), Removed: removed, Reset: reset}
	s.replace(held, next, swaps, &r)
	return r, nil
}

// dropTombstones returns t without the tombstones at or below floor, and their keys. It also removes from swaps those
// that were just inserted, which happens if the parts of an update had different floors.
func dropTombstones(t tree, floor Version, swaps []swap) (tree, []string) {
	var keys []string
	for _, e := range t.tombstonesTo(floor) {
		keys = append(keys, e.Key)
		t, _ = t.remove(e.Key)
	}
	for i := range swaps {
		if l := swaps[i].after; l != nil && l.entry.Tombstone && l.entry.Version <= floor {
			swaps[i] = swap{}
		}
	}
	return t, keys
}

// displace records in the swaps of a snapshot which leaves of c they replace. It returns, sorted, the keys of c that
// the snapshot lacks.
func (c *copyOf) displace(swaps []swap, hashes []wire.EntryHash) []string {
	if c == nil {
		return nil
	}
	stay := make(map[string]bool, len(swaps))
	for i := range swaps {
		if l := swaps[i].after; l != nil {
			swaps[i].before = c.tree.find(l.entry.Key, &hashes[i].Key)
			stay[l.entry.Key] = true
		}
	}
	var gone []string
	c.tree.each(func(e *Entry) bool {
		if !stay[e.Key] {
			gone = append(gone, e.Key)
		}
		return true
	})
	slices.Sort(gone)
	return gone
}

// replace installs next as its owner's copy, and adds the differences to r: first the non-empty swaps in order, then
// the keys in r.Removed.
func (s *State) replace(held, next *copyOf, swaps []swap, r *Result) {
	owner, topic := next.owner, s.cfg.Domain.Topic
	s.owners[*owner] = next
	if held != nil {
		s.discount(held)
	}
	s.merged.reserve(next.tree.entries - int(held.digestOrZero().Entries))
	s.entries += next.tree.entries
	s.bytes += next.tree.bytes
	s.strandBytes += len(next.digest.BeatStrands)
	s.stages.dropCovered(&next.digest)
	r.Changed = slices.Grow(r.Changed, len(swaps))
	r.Events = slices.Grow(r.Events, len(swaps)) // removed keys were tombstones or get pinned, and so rarely have events
	s.order.expect(len(swaps)+len(r.Removed), s.entries)
	for _, sw := range swaps {
		if sw.after != nil {
			s.order.put(sw.after)
		}
		switch before, now := sw.before.content(), sw.after.content(); {
		case now == nil:
		case before != nil && sameEntry(now, before):
			s.merged.refresh(topic, sw.before, sw.after)
		default:
			r.Changed = append(r.Changed, now)
			if before != nil && (Record{*owner, before}).write().Copy {
				r.ReplacedCopies = append(r.ReplacedCopies, before)
			}
			r.Events = s.merged.change(r.Events, topic, owner, sw.before, sw.after)
		}
	}
	for _, key := range r.Removed {
		l := held.leaf(key)
		s.order.remove(l)
		r.Events = s.merged.change(r.Events, topic, owner, l, nil)
	}
}

func sameEntry(a, b *Entry) bool {
	return a.Version == b.Version && a.Clock == b.Clock && a.Tombstone == b.Tombstone && bytes.Equal(a.Value, b.Value) &&
		a.ContentType == b.ContentType && a.Written == b.Written && a.Expires == b.Expires && bytes.Equal(a.Ext, b.Ext)
}

func (c *copyOf) digestOrZero() Digest {
	if c == nil {
		return Digest{}
	}
	return c.digest
}

func (c *copyOf) get(key string) *Entry { return c.leaf(key).content() }

func (c *copyOf) leaf(key string) *leaf {
	if c == nil {
		return nil
	}
	return c.tree.leaf(key)
}

// discount subtracts a copy that is no longer held from the totals.
func (s *State) discount(c *copyOf) {
	s.entries -= c.tree.entries
	s.bytes -= c.tree.bytes
	s.strandBytes -= len(c.digest.BeatStrands)
}

// Drop removes all state of owner. The result has the events that readers see, in key order.
func (s *State) Drop(owner ID) Result {
	s.stages.dropOwner(owner)
	held := s.owners[owner]
	if held == nil {
		return Result{Outcome: Stale}
	}
	delete(s.owners, owner)
	s.discount(held)
	r := Result{Outcome: Applied, Old: held.digest, Reset: true}
	held.tree.each(func(e *Entry) bool {
		r.Removed = append(r.Removed, e.Key)
		return true
	})
	slices.Sort(r.Removed)
	s.order.expect(len(r.Removed), s.entries)
	for _, key := range r.Removed {
		l := held.leaf(key)
		s.order.remove(l)
		r.Events = s.merged.change(r.Events, s.cfg.Domain.Topic, held.owner, l, nil)
	}
	s.merged.shrink()
	return r
}

// Shrink releases the memory of dropped owners, in time proportional to the remaining state. It is needed because a map keeps its
// largest size, and because entries written during a flood are scattered over otherwise empty pages.
func (s *State) Shrink() {
	s.owners = maps.Collect(maps.All(s.owners))
	s.merged.clear()
	s.order = ordered{} // it refers to the leaves that are about to move
	var few slabs       // for owners whose entries do not fill a slab
	for _, c := range s.owners {
		switch {
		case c.tree.entries >= innerSlab:
			c.tree.top = s.gather(&slabs{}, c.tree.top)
		case c.tree.entries > 0:
			c.tree.top = s.gather(&few, c.tree.top)
		}
	}
}

// gather copies the subtree c into contiguous memory, and puts the copies into the merged view.
func (s *State) gather(into *slabs, c child) child {
	if c.leaf != nil {
		l := into.leaf(&c.leaf.entry)
		*l = *c.leaf
		l.next = nil
		if e := &l.entry; e.Size() <= slabEntry {
			e.Key, e.Value = strings.Clone(e.Key), bytes.Clone(e.Value)
		}
		if in := s.merged.place(s.cfg.Domain.Topic, l); in != nil {
			in.file(l)
		}
		return child{leaf: l}
	}
	n := into.inner()
	*n = *c.inner
	n.left, n.right = s.gather(into, n.left), s.gather(into, n.right)
	return child{inner: n}
}

// Digest returns owner's current digest, both decoded and as signed; ok is false if the owner is unknown.
func (s *State) Digest(owner ID) (d Digest, signed SignedDigest, ok bool) {
	c := s.owners[owner]
	if c == nil {
		return Digest{}, SignedDigest{}, false
	}
	return c.digest, c.signed, true
}

// Item returns owner's element of the reconciled set; ok is false if the owner is unknown.
func (s *State) Item(owner ID) (item wire.Item, ok bool) {
	c := s.owners[owner]
	if c == nil {
		return wire.Item{}, false
	}
	return c.digest.Item(), true
}

// Items returns the reconciled set, sorted by owner.
func (s *State) Items() []wire.Item {
	items := make([]wire.Item, 0, len(s.owners))
	for _, c := range s.owners {
		items = append(items, c.digest.Item())
	}
	slices.SortFunc(items, func(a, b wire.Item) int { return a.Owner.Compare(b.Owner) })
	return items
}

// Totals summarizes the contents of a State.
type Totals struct {
	Owners     int
	Keys       int // live entries of all owners
	Tombstones int
	Bytes      int // sum of Entry.Size
}

// Totals counts the contents of s, in time proportional to the number of owners.
func (s *State) Totals() Totals {
	t := Totals{Owners: len(s.owners), Bytes: s.bytes}
	for _, c := range s.owners {
		t.Keys += c.tree.entries - c.tree.tombstones
		t.Tombstones += c.tree.tombstones
	}
	return t
}

// Fingerprint returns Fingerprint(s.Items()), in time proportional to the number of owners.
func (s *State) Fingerprint() [32]byte { return Fingerprint(s.Items()) }

// Fingerprint returns the SHA-256 hash of the owner, generation, version (both big-endian uint64) and root of each item. The items must
// be sorted by owner. Replicas with equal state have equal fingerprints.
func Fingerprint(items []wire.Item) [32]byte {
	h := sha256.New()
	var b []byte
	for _, it := range items {
		b = append(b[:0], it.Owner[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(it.Generation))
		b = binary.BigEndian.AppendUint64(b, uint64(it.Version))
		b = append(b, it.Root[:]...)
		h.Write(b)
	}
	return [32]byte(h.Sum(nil))
}
