package gossipstate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	stageIdle      = 10 * time.Minute // an incomplete update is kept this long after its last part
	stageBytes     = 4 << 20          // limit on all staged entries, under the base limits; the longest idle update is dropped first
	stagePeerBytes = 2 << 20          // the same limit for the entries from one peer
	stageEntry     = 128              // bytes counted for each entry in addition to its Size, to bound the memory of small entries
	maxStages      = 256              // limit on the number of incomplete updates; their cursors fit into one frame of wants
	maxApart       = wire.MaxOwners   // limit on stages.apart; with a lower one, an attacker's owners could displace the others
)

// ErrMixedParts is the ErrRootMismatch of an update whose parts came from several peers. One of them may have forged its part, but it is
// not known which. The staged parts are dropped, and that owner's parts are then staged separately for each peer.
var ErrMixedParts = fmt.Errorf("%w: the parts came from several peers", ErrRootMismatch)

// stages keeps the parts of multi-frame updates until the last part arrives. It keeps them separately for each owner
// and peer, because a part is authenticated only once the root matches. A peer may resume where another one stopped:
// its stage is then a fork of the other's.
type stages struct {
	open    map[stageKey]*stage
	bytes   int              // sum over open; a fork counts in full, because it can outlive its original
	apart   map[ID]time.Time // owners whose parts are not combined across peers because a mixed update failed, and since when
	givenUp uint64           // how many stages were dropped because of their size, number or age
	limits  wire.Limits      // of one owner
	scale   int              // by which stageBytes and stagePeerBytes are multiplied
}

type stageKey struct{ owner, from ID }

// stage is the part of an update that has arrived: entries in (version, key) order.
type stage struct {
	generation Generation
	previous   Version
	floor      Version // of the first part's digest
	newest     Version // of the parts' digests
	entries    []Entry // a fork shares a prefix with its original
	hashes     []wire.EntryHash
	bytes      int // of the entries, with stageEntry for each
	touched    time.Time
	mixed      bool // it has parts from several peers
}

func newStages(cfg *Config) stages {
	limits := cfg.Domain.Limits()
	scale := limits.Bytes / wire.MaxBytes
	if cfg.MaxState > 0 { // a staged entry counts less than its footprint, so one peer's share holds any state that is accepted
		scale = min(scale, (cfg.MaxState-1)/stagePeerBytes+1)
	}
	return stages{open: map[stageKey]*stage{}, apart: map[ID]time.Time{}, limits: limits, scale: scale}
}

// cursor returns the position from which a peer can resume st.
func (st *stage) cursor() *wire.Cursor {
	last := &st.entries[len(st.entries)-1]
	return &wire.Cursor{
		Generation: st.generation, Previous: st.previous, Floor: st.floor, Version: last.Version, Key: last.Key, Newest: st.newest,
	}
}

// goesOn reports whether the update from previous to d can resume after c, with only the entries that follow it. The owner may have
// advanced since, within its generation, because changed keys appear again later in the order. It must not have gone back, nor dropped
// tombstones that were still to be sent.
func goesOn(c *wire.Cursor, previous Version, d *Digest) bool {
	return c.Generation == d.Generation && c.Previous == previous && c.Newest <= d.Version && d.Floor <= max(c.Floor, c.Version)
}

// behind reports whether e follows c in the order of an update.
func behind(c *wire.Cursor, e *Entry) bool {
	return cmp.Or(cmp.Compare(e.Version, c.Version), cmp.Compare(e.Key, c.Key)) > 0
}

func (st *stage) continues(u *Update) bool {
	c := st.cursor()
	return goesOn(c, u.Previous, &u.Digest) && (len(u.Entries) == 0 || behind(c, &u.Entries[0]))
}

// repeated returns how many entries at the start of v are already in st, as when two sessions resume the same update. It returns 0 unless
// v could be resumed after them. st may be nil.
func (st *stage) repeated(v *wire.Verified) (n int) {
	if st == nil {
		return 0
	}
	u, c := v.Update(), st.cursor()
	if !goesOn(c, u.Previous, &u.Digest) {
		return 0
	}
	for ; n < len(u.Entries) && !behind(c, &u.Entries[n]); n++ {
		i, found := st.find(&u.Entries[n])
		if !found || st.hashes[i] != v.Hashes()[n] || st.mixed && i == 0 { // a peer that starts over replaces the parts of others
			return 0
		}
	}
	return n
}

func (st *stage) find(e *Entry) (index int, found bool) {
	return slices.BinarySearchFunc(st.entries, e, func(staged Entry, e *Entry) int {
		return cmp.Or(cmp.Compare(staged.Version, e.Version), cmp.Compare(staged.Key, e.Key))
	})
}

// before returns the part of st that precedes u, if st also has the first entry of u. Otherwise it returns nil.
func (st *stage) before(u *Update) *stage {
	if len(u.Entries) == 0 || !goesOn(st.cursor(), u.Previous, &u.Digest) {
		return nil
	}
	i, found := st.find(&u.Entries[0])
	if !found || i == 0 {
		return nil
	}
	prefix := *st
	prefix.entries, prefix.hashes = st.entries[:i], st.hashes[:i]
	for _, e := range st.entries[i:] {
		prefix.bytes -= e.Size() + stageEntry
	}
	return &prefix
}

// extends reports whether st contains all of other and more.
func (st *stage) extends(other *stage) bool {
	n := len(other.hashes)
	return st.generation == other.generation && st.previous == other.previous && st.floor == other.floor &&
		len(st.hashes) > n && st.hashes[n-1] == other.hashes[n-1]
}

// best returns the stage that a peer should resume: its own, or another peer's that is further along. It may be nil.
func (s *stages) best(owner, from ID, fits func(*stage) bool) *stage {
	if len(s.open) == 0 {
		return nil
	}
	best := s.open[stageKey{owner, from}]
	if best != nil && !fits(best) {
		best = nil
	}
	if _, apart := s.apart[owner]; apart {
		return best
	}
	var other *stage
	for _, key := range s.keys(owner) {
		st := s.open[key]
		if fits(st) && (other == nil || st.beyond(other)) {
			other = st
		}
	}
	if best == nil || other.extends(best) {
		return other
	}
	return best
}

// beyond reports whether st is further along than other, a stage of the same owner.
func (st *stage) beyond(other *stage) bool {
	return cmp.Or(cmp.Compare(st.generation, other.generation), cmp.Compare(len(st.entries), len(other.entries))) > 0
}

// keys returns the keys of owner's stages, sorted.
func (s *stages) keys(owner ID) []stageKey {
	var keys []stageKey
	for key := range s.open {
		if key.owner == owner {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, stageKey.compare)
	return keys
}

// of returns the stage that v, a part from a peer, continues, and how many of its entries that stage already has. It returns nil if v
// begins an update.
func (s *stages) of(v *wire.Verified, from ID) (st *stage, repeated int) {
	u := v.Update()
	own := s.open[stageKey{u.Digest.Owner, from}]
	if n := own.repeated(v); n > 0 {
		return own, n
	}
	st = s.best(u.Digest.Owner, from, func(st *stage) bool { return st.continues(u) })
	if _, apart := s.apart[u.Digest.Owner]; apart {
		return st, 0
	}
	// The peer may have resumed after another's stage, which has grown since. A shorter stage would then leave a hole.
	for _, key := range s.keys(u.Digest.Owner) {
		if prefix := s.open[key].before(u); key.from != from && prefix != nil && (st == nil || prefix.extends(st)) {
			st = prefix
		}
	}
	return st, 0
}

// add stages one part. After the last part it returns the whole update, and removes it from open. A part that continues
// no stage starts a new one.
func (s *stages) add(v *wire.Verified, from ID, now time.Time) (st *stage, complete bool) {
	u := v.Update()
	key := stageKey{u.Digest.Owner, from}
	st, repeated := s.of(v, from)
	if repeated > 0 && repeated == len(u.Entries) && u.More {
		return st, false
	}
	st = s.next(st, u, key, now)
	st.touched = now
	st.newest = u.Digest.Version
	st.entries = append(st.entries, u.Entries[repeated:]...)
	st.hashes = append(st.hashes, v.Hashes()[repeated:]...)
	for i := repeated; i < len(u.Entries); i++ {
		st.bytes += u.Entries[i].Size() + stageEntry
	}
	s.drop(key)
	if !u.More {
		return st, true
	}
	if s.mayMatch(st, &u.Digest) {
		s.open[key] = st
		s.bytes += st.bytes
	} else {
		s.givenUp++
	}
	s.expire(now)
	s.bound(from)
	return st, false
}

// mayMatch reports whether st is small enough to match a digest like d. It allows for entries that later parts replace.
func (s *stages) mayMatch(st *stage, d *Digest) bool {
	limits := s.limits
	if base := wire.BaseLimits(); base.Allow(d) {
		limits = base
	}
	return st.bytes <= 2*(limits.Bytes+limits.Entries*stageEntry) && len(st.entries) <= 2*limits.Entries
}

// next returns a copy of st, the stage that u continues, for the peer of key. If st is nil, it returns a new stage.
func (s *stages) next(st *stage, u *Update, key stageKey, now time.Time) *stage {
	own := s.open[key]
	if st == nil {
		if own != nil && goesOn(own.cursor(), u.Previous, &u.Digest) {
			s.keepApart(key.owner, now) // the peer has restarted the transfer, misled by another peer's parts
		}
		return &stage{generation: u.Digest.Generation, previous: u.Previous, floor: u.Digest.Floor}
	}
	next := *st
	if st != own {
		next.mixed = true
		next.entries, next.hashes = slices.Clip(st.entries), slices.Clip(st.hashes)
	}
	return &next
}

// keepApart stops combining owner's parts across peers until a copy of it is applied or stageIdle has passed. If there are too many such
// owners, the oldest is dropped.
func (s *stages) keepApart(owner ID, now time.Time) {
	if _, there := s.apart[owner]; !there && len(s.apart) >= maxApart {
		earlier := func(a, b ID) int { return cmp.Or(s.apart[a].Compare(s.apart[b]), a.Compare(b)) }
		delete(s.apart, slices.MinFunc(slices.Collect(maps.Keys(s.apart)), earlier))
	}
	s.apart[owner] = now
}

// mismatched handles a root mismatch of the complete update st, and returns the error to report.
func (s *stages) mismatched(owner ID, st *stage, err error, now time.Time) error {
	if !st.mixed {
		return err
	}
	s.dropOwner(owner)
	s.keepApart(owner, now)
	return fmt.Errorf("%w: %w", ErrMixedParts, err)
}

func (s *stages) drop(key stageKey) {
	if st := s.open[key]; st != nil {
		s.bytes -= st.bytes
		delete(s.open, key)
	}
}

// giveUp drops an incomplete stage, and counts it.
func (s *stages) giveUp(key stageKey) {
	s.drop(key)
	s.givenUp++
}

// dropOwner drops the staged parts of owner from all peers.
func (s *stages) dropOwner(owner ID) {
	for _, key := range s.keys(owner) {
		s.drop(key)
	}
	delete(s.apart, owner)
}

// dropCovered follows the arrival of the copy under d. The parts of a newer update stay, because its rest may be on the way.
func (s *stages) dropCovered(d *Digest) {
	for _, key := range s.keys(d.Owner) {
		st := s.open[key]
		if cmp.Or(cmp.Compare(st.generation, d.Generation), cmp.Compare(st.newest, d.Version)) <= 0 {
			s.drop(key)
		}
	}
	delete(s.apart, d.Owner)
}

// expire drops the stages that have been idle for stageIdle.
func (s *stages) expire(now time.Time) {
	for key, st := range s.open {
		if now.Sub(st.touched) > stageIdle {
			s.giveUp(key)
		}
	}
}

// bound drops the longest idle stages until the limits for the peer from and for all peers are met.
func (s *stages) bound(from ID) {
	ofPeer := 0
	for key, st := range s.open {
		if key.from == from {
			ofPeer += st.bytes
		}
	}
	for ofPeer > s.scale*stagePeerBytes {
		key := s.idlest(func(key stageKey) bool { return key.from == from })
		ofPeer -= s.open[key].bytes
		s.giveUp(key)
	}
	for s.bytes > s.scale*stageBytes || len(s.open) > maxStages {
		s.giveUp(s.idlest(func(stageKey) bool { return true }))
	}
}

// idlest returns the key of the longest idle stage for which fits returns true. There must be one.
func (s *stages) idlest(fits func(stageKey) bool) stageKey {
	var idlest stageKey
	var oldest *stage
	for key, st := range s.open {
		earlier := oldest == nil || st.touched.Before(oldest.touched) || st.touched.Equal(oldest.touched) && key.compare(idlest) < 0
		if fits(key) && earlier {
			idlest, oldest = key, st
		}
	}
	return idlest
}

func (k stageKey) compare(other stageKey) int {
	return cmp.Or(k.owner.Compare(other.owner), k.from.Compare(other.from))
}

// Staged returns the position from which the peer from can resume a multi-part update of owner, or nil if no part is staged.
func (s *State) Staged(owner, from ID) *wire.Cursor {
	st := s.stages.best(owner, from, func(*stage) bool { return true })
	if st == nil {
		return nil
	}
	return st.cursor()
}

// StagedOwners returns the sorted owners for which parts of an update are staged.
func (s *State) StagedOwners() []ID {
	var owners []ID
	for key := range s.stages.open {
		owners = append(owners, key.owner)
	}
	slices.SortFunc(owners, ID.Compare)
	return slices.Compact(owners)
}

// ExpireStaged drops incomplete updates that have received no part for ten minutes. Without this call they stay until the next part of
// any update arrives. It also allows an owner's parts from several peers to be combined again, ten minutes after ErrMixedParts.
func (s *State) ExpireStaged(now time.Time) {
	s.stages.expire(now)
	maps.DeleteFunc(s.stages.apart, func(_ ID, since time.Time) bool { return now.Sub(since) > stageIdle })
}

// StagesGivenUp returns the number of incomplete updates that were dropped for their size, their number, or ten minutes of inactivity.
func (s *State) StagesGivenUp() uint64 { return s.stages.givenUp }
