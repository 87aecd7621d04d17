package gossipstate

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Self holds the fields about itself that an owner puts in every digest that it signs.
type Self struct {
	ID         ID
	Generation Generation // larger than any earlier generation
	Status     wire.Status

	// Lineage makes every digest list the earlier generations whose writes it includes. Replicas then reject a digest that would undo
	// writes that the owner has lost, and the owner recovers those writes with PrepareMerge.
	Lineage bool

	// Quota is the size up to which the owner's state may grow. The zero value selects the limits of the domain. A state that already
	// exceeds it may still be changed, but a change that writes a value must not make it larger.
	Quota wire.Limits

	// The parameters of the beat chain, used only on the topic Members.
	BeatAnchor   wire.Anchor
	BeatT0       uint64
	BeatInterval time.Duration
	BeatLength   uint32
	BeatStrands  wire.Anchors
}

// Mutation changes one key in the owner's namespace. A Mutation with only Key set writes an empty value.
type Mutation struct {
	Key         string
	Value       []byte
	Delete      bool
	ContentType string
	Written     uint64 // Unix ms; 0 means now
	Expires     uint64 // Unix ms; 0 means never
	Ext         []byte // see Entry.Ext; at most wire.MaxMeta bytes together with ContentType
	// Withdraw deletes the entry but keeps its clock, so that the tombstone beats no other write. It is used for a value that has lost
	// to another owner's.
	Withdraw bool
	// Clock sets the entry's clock. If it is 0, the clock is derived from the entries being replaced. It is needed for keys of the
	// access list, which are merged although they are not shared, and for rewriting lost entries.
	Clock Clock
}

// Pending is a signed change to the owner's namespace that has not been installed or published. It becomes invalid once any other change
// of that owner is installed.
type Pending struct {
	next    *copyOf
	held    *copyOf
	changed []Entry
	removed []string

	dropped droppedClocks

	superseded bool        // changed has entries that the same change has replaced or removed since
	quota      wire.Limits // Self.Quota
	limit      wire.Limits // what this change may not exceed; more than quota only if the state exceeds that already
}

// Signed returns the signed digest of the pending state.
func (p *Pending) Signed() SignedDigest { return p.next.signed }

// Digest returns the decoded digest of the pending state.
func (p *Pending) Digest() Digest { return p.next.digest }

// Entries returns the whole pending state, in (version, key) order.
func (p *Pending) Entries() []Entry { return p.next.since(0) }

// Changed returns the entries to write to disk. Removed returns the keys to delete from it.
func (p *Pending) Changed() []Entry  { return p.changed }
func (p *Pending) Removed() []string { return p.removed }

// ForgetAll, passed to Prepare as forgetBefore, drops all tombstones, including those that hide other owners' entries. Entries withdrawn
// in that change leave no trace.
const ForgetAll uint64 = math.MaxUint64

// Prepare computes the state of self after mutations, at the next version, and signs it with sign. With no mutations it only renews the
// digest, for a new generation, status or beat chain. Prepare does not modify s: the caller persists the result and then calls Install.
// Existing keys are overwritten, and the last mutation of a key wins.
//
// Tombstones older than forgetBefore (Unix ms) are dropped. Newer ones are dropped too if there are too many or the quota would be
// exceeded. A tombstone that hides another owner's live entry is kept.
//
// Possible errors are *KeyError, *ValueTooLargeError, *QuotaError, ErrClockExhausted, errVersionExhausted and ErrNotFound, which is
// returned for a Delete of a key that no owner has live, or a Withdraw of a key that self does not have.
func (s *State) Prepare(self Self, mutations []Mutation, sign wire.Signer, now time.Time, forgetBefore uint64) (*Pending, error) {
	p, err := s.begin(self, 0)
	if err != nil {
		return nil, err
	}
	for i := range mutations {
		e, err := s.entryFor(self, p.next.tree, &mutations[i], p.next.digest.Version, now)
		if err != nil {
			return nil, err
		}
		if self.Lineage {
			s.noteRewrite(&p.next.digest, &e, p.next.tree.get(e.Key))
		}
		p.put(e, s.hasher)
	}
	if held := p.held.digestOrZero(); !p.quota.Allow(&held) {
		p.limit = s.cfg.Domain.Limits()
		if slices.ContainsFunc(p.changed, func(e Entry) bool { return !e.Tombstone }) {
			p.limit = wire.Limits{Entries: max(p.quota.Entries, int(held.Entries)), Bytes: max(p.quota.Bytes, int(held.Bytes))}
		}
	}
	return s.finish(p, sign, forgetBefore)
}

// begin starts a change of self's namespace, at the first version above both its own and above.
func (s *State) begin(self Self, above Version) (*Pending, error) {
	p := &Pending{held: s.owners[self.ID], dropped: s.merged.dropped}
	p.quota = s.cfg.Domain.Limits()
	if self.Quota != (wire.Limits{}) {
		p.quota = wire.Limits{Entries: min(p.quota.Entries, self.Quota.Entries), Bytes: min(p.quota.Bytes, self.Quota.Bytes)}
	}
	p.limit, p.next = p.quota, p.held.successor(self.ID)
	held := p.held.digestOrZero()
	last := max(held.Version, above)
	if last == math.MaxUint64 {
		return nil, errVersionExhausted
	}
	if p.held != nil {
		p.next.tree, p.next.needed = p.held.tree, p.held.needed
	}
	p.next.digest = Digest{
		Owner: self.ID, Generation: self.Generation, Version: last + 1, Floor: held.Floor, Status: self.Status,
		BeatAnchor: self.BeatAnchor, BeatT0: self.BeatT0, BeatInterval: self.BeatInterval, BeatLength: self.BeatLength,
		BeatStrands: self.BeatStrands,
	}
	if self.Lineage {
		p.next.digest.Lineage = continueLineage(&held, &p.next.digest)
		p.next.digest.Rewritten, p.next.digest.Lowered = max(held.Rewritten, 1), held.Lowered
	}
	return p, nil
}

// finish drops the tombstones that may go, checks the quota and signs the change.
func (s *State) finish(p *Pending, sign wire.Signer, forgetBefore uint64) (*Pending, error) {
	s.raiseFloor(p, forgetBefore)
	t, d := &p.next.tree, &p.next.digest
	if err := exceeds(t, p.limit); err != nil {
		return nil, err
	}
	p.dropSuperseded()
	d.Root, d.Entries, d.Bytes = t.seal(s.hasher), uint32(t.entries), uint64(t.bytes)
	p.next.signed = wire.Sign(s.cfg.Domain, d, sign)
	return p, nil
}

// put adds e to the pending tree, replacing any earlier change of the same key.
func (p *Pending) put(e Entry, h *wire.Hasher) {
	var sw swap
	p.next.tree, sw = p.next.tree.put(p.next.owner, e, h)
	if sw.before != nil {
		p.unchange(&sw.before.entry)
	}
	p.changed = append(p.changed, e)
}

// remove takes e out of the pending tree without leaving a tombstone.
func (p *Pending) remove(e *Entry) {
	p.next.tree, _ = p.next.tree.remove(e.Key)
	p.removed = append(p.removed, e.Key)
	p.unchange(e)
}

// unchange notes that old has left the pending tree. It may be one of the entries that the change puts.
func (p *Pending) unchange(old *Entry) {
	p.superseded = p.superseded || old.Version > p.held.digestOrZero().Version
}

// dropSuperseded leaves in p.changed only the last entry of each key, and only if the key is still in the tree.
func (p *Pending) dropSuperseded() {
	if !p.superseded {
		return
	}
	seen := make(map[string]bool, len(p.changed))
	slices.Reverse(p.changed)
	p.changed = slices.DeleteFunc(p.changed, func(e Entry) bool {
		replaced := seen[e.Key]
		seen[e.Key] = true
		return replaced || p.next.tree.get(e.Key) == nil
	})
	slices.Reverse(p.changed)
}

// entryFor returns the entry that results from applying m to its key.
func (s *State) entryFor(self Self, t tree, m *Mutation, version Version, now time.Time) (Entry, error) {
	if err := checkKey(m); err != nil {
		return Entry{}, err
	}
	mine := Record{self.ID, t.get(m.Key)}
	winner := mine
	var highest Clock // the highest clock under the key
	if Shared(s.cfg.Domain.Topic, m.Key) {
		winner, highest = s.replacedBy(m.Key, mine, version)
	}
	if winner.Entry != nil {
		highest = max(highest, winner.Entry.Clock)
	}
	if !s.Visible(winner).Live() && !m.Delete && keepsCounting(s.cfg.Domain.Topic, m.Key) {
		highest = max(highest, s.createdAbove(m.Key))
	}
	e := Entry{
		Key: m.Key, Value: m.Value, Version: version, ContentType: m.ContentType,
		Written: cmp.Or(m.Written, uint64(now.UnixMilli())), Expires: m.Expires, Ext: m.Ext,
	}
	if len(e.Value) == 0 {
		e.Value = nil
	}
	if len(e.Ext) == 0 {
		e.Ext = nil
	}
	if m.Clock != 0 {
		e.Clock = m.Clock
	} else if m.Withdraw {
		if !mine.Live() {
			return Entry{}, fmt.Errorf("%w: %q", ErrNotFound, m.Key)
		}
		e.Clock = mine.Entry.Clock
	} else if highest == math.MaxUint64 {
		return Entry{}, fmt.Errorf("%w: %q", ErrClockExhausted, m.Key)
	} else {
		e.Clock = highest + 1
	}
	if m.Delete || m.Withdraw {
		if !winner.Live() && !m.Withdraw && m.Clock == 0 {
			return Entry{}, fmt.Errorf("%w: %q", ErrNotFound, m.Key)
		}
		e.Tombstone, e.Value, e.ContentType, e.Expires = true, nil, "", 0
	}
	if m.Withdraw && self.Lineage && mine.Live() {
		e.Ext = origin.MarkWithdrawal(e.Ext, mine.Entry)
	}
	if m.Clock == 0 && !m.Withdraw && Shared(s.cfg.Domain.Topic, m.Key) {
		s.keepTimeOrder(&e, winner)
	}
	return e, nil
}

// replacedBy returns the entry that a write of a shared key at the given version replaces, and the clock that it must
// exceed. mine is the writer's entry after the earlier mutations of the same change.
func (s *State) replacedBy(key string, mine Record, version Version) (winner Record, highest Clock) {
	winner, highest = mine, s.merged.hiddenClock(key)
	for l := range s.merged.of(key) {
		highest = max(highest, l.entry.Clock)
		if r := l.record(); r.Owner != mine.Owner && r.beats(winner) {
			winner = r
		}
	}
	if guard := s.merged.guard; guard != nil {
		highest = max(highest, guard.StoredClock(key))
	}
	changed := mine.Entry != nil && mine.Entry.Version == version
	if pin, pinned := pinsOf(&s.merged).Get(key); pinned && !changed {
		winner = pin
	}
	return winner, highest
}

func checkKey(m *Mutation) error {
	switch {
	case m.Key == "":
		return &KeyError{m.Key, "it is empty"}
	case len(m.Key) > wire.MaxKey:
		return &KeyError{m.Key, fmt.Sprintf("it has %d bytes, the limit is %d", len(m.Key), wire.MaxKey)}
	case !utf8.ValidString(m.Key):
		return &KeyError{m.Key, "it is not UTF-8"}
	case len(m.ContentType) > wire.MaxMeta || !utf8.ValidString(m.ContentType):
		return &KeyError{m.Key, fmt.Sprintf("its content type is not UTF-8 of at most %d bytes", wire.MaxMeta)}
	case len(m.ContentType)+len(m.Ext) > wire.MaxMeta:
		return &KeyError{m.Key, fmt.Sprintf("its content type and ext together exceed %d bytes", wire.MaxMeta)}
	case len(m.Value) > wire.MaxValue:
		return &ValueTooLargeError{m.Key, len(m.Value), wire.MaxValue}
	}
	return nil
}

// exceeds returns a *QuotaError if t is larger than l.
func exceeds(t *tree, l wire.Limits) error {
	if t.entries > l.Entries {
		return &QuotaError{"entries", t.entries, l.Entries}
	}
	if t.bytes > l.Bytes {
		return &QuotaError{"bytes", t.bytes, l.Bytes}
	}
	return nil
}

// Install applies a prepared change to the state. It panics if another change of the same owner was installed after Prepare.
func (s *State) Install(p *Pending) Result {
	if s.owners[p.next.digest.Owner] != p.held {
		panic("gossipstate: Install of a change that was prepared on another state")
	}
	r := Result{Outcome: Applied, Old: p.held.digestOrZero(), Removed: p.removed}
	swaps := make([]swap, len(p.changed))
	for i := range p.changed {
		key := p.changed[i].Key
		swaps[i] = swap{p.held.leaf(key), p.next.tree.leaf(key)}
	}
	s.replace(p.held, p.next, swaps, &r)
	s.merged.dropped.raise(p.dropped)
	return r
}
